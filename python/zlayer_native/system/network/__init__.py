"""Reaching a host: all its addresses, and the proxy that the environment names."""

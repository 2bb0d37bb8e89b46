"""Starts a cluster. Each cluster mode has its own module."""

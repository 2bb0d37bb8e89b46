"""Waits and log following, shared by the library and the CLI. It does not load the core."""

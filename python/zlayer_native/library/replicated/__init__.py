"""Replicated objects: a command runs in its caller, which stores the changed state as values."""

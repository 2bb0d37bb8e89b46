"""Locks, elections and values as programs use them."""

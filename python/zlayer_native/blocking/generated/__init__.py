"""Written by tools/gen_blocking.py."""

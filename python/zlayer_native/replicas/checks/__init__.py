"""Checks of what a machine can run, for `zlayerd doctor` and `node inspect`."""

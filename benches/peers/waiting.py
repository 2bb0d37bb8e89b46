"""Waiting for other processes, and for quiet."""

import time
from collections.abc import Callable

import psutil

WAIT_SECS = 60.0
_POLL_SECS = 0.005
#: Share of the machine that others may use when a run begins. Chosen.
_QUIET_SHARE = 0.1


def wait[T](check: Callable[[], T | None], problem: str, within: float = WAIT_SECS) -> T:
    """Poll until `check` returns a true value; end the run with `problem` after a timeout."""
    deadline = time.monotonic() + within
    while not (value := check()):
        if time.monotonic() > deadline:
            raise SystemExit(f"{problem} within {within:g} s")
        time.sleep(_POLL_SECS)
    return value


def wait_quiet(patience_secs: float) -> float:
    """Wait for at most `patience_secs` until no other process uses the machine.

    Returns:
        The share of the cores that was in use in the last second.
    """
    deadline = time.monotonic() + patience_secs
    while True:
        share = psutil.cpu_percent(1) / 100
        if share <= _QUIET_SHARE or time.monotonic() > deadline:
            return share

"""Polling with a time limit, for benchmarks."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

from zlayer_native.errors import CoreError

_Found = TypeVar("_Found")


def wait_for(
    check: Callable[[], _Found | None], problem: str, secs: float, pause_secs: float
) -> _Found:
    """Call `check` until it returns something true, and return that.

    Raises:
        CoreError: it does not within `secs` seconds; the message begins with `problem`.
    """
    deadline = time.monotonic() + secs
    while not (found := check()):
        if time.monotonic() > deadline:
            raise CoreError(f"{problem} within {secs:g} s")
        time.sleep(pause_secs)
    return found

"""Waiting for a condition by polling it."""

import time
from collections.abc import Callable, Iterator

from zlayer_native.errors import CoreError


class WaitTimeout(CoreError, TimeoutError):
    """A wait for a cluster on this machine timed out."""

    @classmethod
    def after(cls, timeout: float, what: str) -> WaitTimeout:
        """Make the error of a wait of `timeout` seconds for `what`."""
        return cls(f"waited {timeout:g} s for {what}")


def polls(timeout: float, pause: float = 0) -> Iterator[None]:
    """Yield immediately, and then after each pause, until `timeout` seconds have passed.

    By default the pause grows from 20 to 100 ms, to leave the CPU to the awaited processes.
    """
    began = time.monotonic()
    yield
    while (waited := time.monotonic() - began) <= timeout:
        time.sleep(pause or min(max(waited / 25, 0.02), 0.1))
        yield


def wait_until[Result](
    check: Callable[[], Result | None], timeout: float, what: str, pause: float = 0
) -> Result:
    """Return the first true result of `check`, or raise `WaitTimeout` after `timeout` seconds."""
    for _ in polls(timeout, pause):
        if result := check():
            return result
    raise WaitTimeout.after(timeout, what)

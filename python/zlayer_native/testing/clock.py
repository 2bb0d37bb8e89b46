"""A clock that a test moves by hand."""

import math
from datetime import timedelta

from zlayer_native._public import public


@public
class ManualClock:
    """A monotonic clock in milliseconds that a test advances by hand, for `LeaseTable`'s `now_ms`.

    Args:
        start_ms: the first time, at least 0.
    """

    def __init__(self, start_ms: int = 0) -> None:
        if start_ms < 0:
            raise ValueError(f"start_ms must be 0 or more, got {start_ms}")
        self._now_ms = start_ms

    def now_ms(self) -> int:
        """Return the present time in milliseconds."""
        return self._now_ms

    def advance(self, ms: int | timedelta) -> int:
        """Advance by `ms` milliseconds, or by a `timedelta`, and return the new time.

        Raises:
            ValueError: the step is negative.
        """
        if isinstance(ms, timedelta):
            ms = math.ceil(ms / timedelta(milliseconds=1))
        if ms < 0:
            raise ValueError(f"a monotonic clock can't go backwards, got {ms}")
        self._now_ms += ms
        return self._now_ms

    def __repr__(self) -> str:
        return f"ManualClock(start_ms={self._now_ms})"

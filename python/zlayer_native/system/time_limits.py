"""`asyncio.timeout` that also works while a cancelled task cleans up.

Before Python 3.11.3, and so on Debian 12, a timeout that expires in such a task raises
`CancelledError` instead of `TimeoutError`, which cuts the clean-up short. Any coroutine may be
awaited in a `finally`, so the whole package uses these functions.
"""

from __future__ import annotations

import asyncio
from types import TracebackType


class TimeLimit:
    """Context manager that cancels its block when a timeout expires, and raises `TimeoutError`."""

    __slots__ = ("_cancellations", "_task", "_timeout")

    def __init__(self, timeout: asyncio.Timeout) -> None:
        self._timeout = timeout

    async def __aenter__(self) -> asyncio.Timeout:
        if (task := asyncio.current_task()) is None:
            raise RuntimeError("a time limit needs a task")
        self._task, self._cancellations = task, task.cancelling()
        return await self._timeout.__aenter__()

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._timeout.__aexit__(kind, error, traceback)
        if (
            kind is asyncio.CancelledError
            and self._timeout.expired()
            and self._task.cancelling() <= self._cancellations
        ):
            raise TimeoutError from error


def time_limit(seconds: float | None) -> TimeLimit:
    """Limit a block to `seconds`; `None` sets no limit."""
    return TimeLimit(asyncio.timeout(seconds))


def time_limit_at(deadline: float | None) -> TimeLimit:
    """Limit a block to a time of the event loop's clock; `None` sets no limit."""
    return TimeLimit(asyncio.timeout_at(deadline))

"""Lets a server catch up with the leader before it refuses a secret that may be new."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from zlayer_native.errors import ZLayerError
from zlayer_native.system.time_limits import time_limit

#: Seconds that a refusal is held back at most, as while there is no leader. Chosen.
WAIT_SECS = 2.0
#: Requests that wait; others are refused at once. Chosen: a small part of the listener's places.
WAITING_MAX = 64


class CatchUp:
    """Read barriers for callers that nobody has authenticated: one at a time, and shared."""

    def __init__(self, barrier: Callable[[], Awaitable[None]]) -> None:
        self._barrier = barrier
        self._lock = asyncio.Lock()
        self._waiting = 0
        #: Numbers of the last barrier that began, and of the last that ended.
        self._begun = self._ended = 0

    async def __call__(self) -> None:
        """Wait until this server has all that was acknowledged before, if that is quick."""
        if self._waiting >= WAITING_MAX:
            return
        too_early = self._begun
        self._waiting += 1
        try:
            with contextlib.suppress(TimeoutError, ZLayerError):
                async with time_limit(WAIT_SECS), self._lock:
                    if self._ended <= too_early:
                        self._begun += 1
                        await self._barrier()
                        self._ended = self._begun
        finally:
            self._waiting -= 1

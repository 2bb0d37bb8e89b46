"""Lets a server catch up with the leader before it rejects a token that may be new."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from zlayer_native.errors import ZLayerError

#: Maximum delay of a rejection in seconds, which is reached while there is no leader.
WAIT_SECS = 2.0
#: Maximum number of waiting requests: a small share of the listener's connections. Further requests
#: are rejected immediately.
WAITING_MAX = 64


class CatchUp:
    """Runs read barriers for unauthenticated callers, who share one barrier at a time."""

    def __init__(self, barrier: Callable[[], Awaitable[None]]) -> None:
        self._barrier = barrier
        self._lock = asyncio.Lock()
        self._waiting = 0
        #: Sequence numbers of the last barrier that started, and of the last that finished.
        self._started = self._finished = 0

    async def __call__(self) -> None:
        """Wait up to `WAIT_SECS` until this server has applied all acknowledged writes."""
        if self._waiting >= WAITING_MAX:
            return
        already_started = self._started
        self._waiting += 1
        try:
            with contextlib.suppress(TimeoutError, ZLayerError):
                async with asyncio.timeout(WAIT_SECS), self._lock:
                    if self._finished <= already_started:
                        self._started += 1
                        await self._barrier()
                        self._finished = self._started
        finally:
            self._waiting -= 1

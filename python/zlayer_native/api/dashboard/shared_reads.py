"""Coalesces identical reads that many pages make at the same moment."""

import asyncio
from collections.abc import Callable, Coroutine, Hashable
from typing import Any

from zlayer_native.system.supervision import start

#: Seconds for which a result is cached. Pages fetch right after receiving the same update.
_KEEP_SECS = 1.0


class SharedReads:
    """Returns the same result, or the same error, for the same key within a second."""

    def __init__(self) -> None:
        self._reads: dict[Hashable, asyncio.Task[Any]] = {}

    async def get[T](self, key: Hashable, read: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Return the result of `read`. Put a change counter in the key, so no change is missed."""
        if key not in self._reads:
            self._reads[key] = start(read())
            asyncio.get_running_loop().call_later(_KEEP_SECS, self._reads.pop, key)
        task: asyncio.Task[T] = self._reads[key]
        return await asyncio.shield(task)

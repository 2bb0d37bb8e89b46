"""Work that many pages ask for at the same moment, done once."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Hashable
from typing import Any, TypeVar

from zlayer_native.system.supervision import start

#: Seconds that a result is used again. Chosen: pages fetch right after the same update.
_KEEP_SECS = 1.0

T = TypeVar("T")


class SharedReads:
    """Gives all who ask for the same key within a second the same result, or the same error."""

    def __init__(self) -> None:
        self._reads: dict[Hashable, asyncio.Task[Any]] = {}

    async def get(self, key: Hashable, read: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Return what `read` does. Put a counter of changes in the key, so that none is missed."""
        if key not in self._reads:
            self._reads[key] = start(read())
            asyncio.get_running_loop().call_later(_KEEP_SECS, self._reads.pop, key)
        task: asyncio.Task[T] = self._reads[key]
        return await asyncio.shield(task)

"""Prefetches a log for a reader that is behind, so that all hops work concurrently."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, TypeAlias

from zlayer_native.model.streams.frames import CHUNK_BYTES, Head
from zlayer_native.system.supervision import start

#: A head with the cursor `next`, and data; None if there is no response.
_Answer: TypeAlias = tuple[Any, bytes] | None


class ReadAhead:
    """Wraps `read`, and prefetches up to `depth` further reads after a large response."""

    def __init__(self, read: Callable[[Head], Coroutine[Any, Any, _Answer]], depth: int) -> None:
        self._read, self._depth = read, depth
        self._ahead: deque[tuple[Head, asyncio.Task[_Answer]]] = deque()

    async def read(self, asked: Head) -> _Answer:
        """Return the response to a request."""
        answer = None
        if self._ahead and self._ahead[0][0] == asked:
            reading = self._ahead.popleft()[1]
            self._go_on()
            answer = await reading
        else:
            self.close()
        if not (answer and answer[1]):  # An empty prefetched response may be out of date.
            answer = await self._read(asked)
        if not self._ahead:
            self._follow(asked, answer)
        return answer

    def close(self) -> None:
        """Cancel the prefetched reads."""
        while self._ahead:
            self._ahead.pop()[1].cancel()

    def _go_on(self, _: object = None) -> None:
        if 0 < len(self._ahead) < self._depth:
            asked, last = self._ahead[-1]
            if last.done() and not last.cancelled() and last.exception() is None:
                self._follow(asked, last.result())

    def _follow(self, asked: Head, answer: _Answer) -> None:
        if answer and len(answer[1]) > CHUNK_BYTES // 2 and "tail" not in asked:
            asked = {**asked, "cursor": answer[0]["next"]}
            self._ahead.append((asked, reading := start(self._read(asked))))
            reading.add_done_callback(self._go_on)

"""Prefetches a log for a reader that is behind, so that all hops work concurrently."""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any

from zlayer_native.model.streams.frames import CHUNK_BYTES, Head
from zlayer_native.system.supervision import start

#: A head with the cursor `next`, and data; None if there is no response.
type _Response = tuple[Any, bytes] | None


class ReadAhead:
    """Wraps `read`, and prefetches up to `depth` further reads after a large response."""

    def __init__(self, read: Callable[[Head], Coroutine[Any, Any, _Response]], depth: int) -> None:
        self._read, self._depth = read, depth
        self._prefetched: deque[tuple[Head, asyncio.Task[_Response]]] = deque()

    async def read(self, request: Head) -> _Response:
        """Return the response to a request."""
        response = None
        if self._prefetched and self._prefetched[0][0] == request:
            reading = self._prefetched.popleft()[1]
            self._prefetch_more()
            response = await reading
        else:
            self.close()
        if not (response and response[1]):  # An empty prefetched response may be out of date.
            response = await self._read(request)
        if not self._prefetched:
            self._prefetch_after(request, response)
        return response

    def close(self) -> None:
        """Cancel the prefetched reads."""
        while self._prefetched:
            self._prefetched.pop()[1].cancel()

    def _prefetch_more(self, _: object = None) -> None:
        if 0 < len(self._prefetched) < self._depth:
            request, last = self._prefetched[-1]
            if last.done() and not last.cancelled() and last.exception() is None:
                self._prefetch_after(request, last.result())

    def _prefetch_after(self, request: Head, response: _Response) -> None:
        if response and len(response[1]) > CHUNK_BYTES // 2 and "tail" not in request:
            request = {**request, "cursor": response[0]["next"]}
            self._prefetched.append((request, reading := start(self._read(request))))
            reading.add_done_callback(self._prefetch_more)

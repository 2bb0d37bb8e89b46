"""The `Backend` of `exec` and `run`: they do one thing at a time, and start sooner without asyncio.

Its coroutines block, and never suspend. So do those that await nothing else, such as the search
for a target and the following of a run's output.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from typing import Any, TypeVar, cast

from zlayer_native.client.http.backend import HttpBackend
from zlayer_native.client.http.blocking_socket import BlockingSocket
from zlayer_native.client.http.client import Query

_T = TypeVar("_T")


class BlockingBackend(HttpBackend):
    """A `Backend` that needs no event loop."""

    async def _blocking(self, request: Callable[[], _T]) -> _T:
        return request()

    def _socket(self, path: str, query: Query) -> BlockingSocket:
        return BlockingSocket(self.api, path, query)


def result_of(work: Coroutine[Any, Any, _T]) -> _T:
    """Run a coroutine that never suspends."""
    try:
        work.send(None)
    except StopIteration as end:
        return cast("_T", end.value)
    raise RuntimeError(f"{work} needs an event loop")


def items_of(items: AsyncGenerator[_T]) -> Generator[_T]:
    """Yield the items of an asynchronous generator that never suspends."""
    try:
        with contextlib.suppress(StopAsyncIteration):
            while True:
                yield result_of(items.asend(None))
    finally:
        result_of(items.aclose())

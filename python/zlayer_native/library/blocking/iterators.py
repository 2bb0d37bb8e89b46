"""Blocking iterators that any thread can stop."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Coroutine, Iterator
from typing import Any, Protocol

from zlayer_native._public import public_blocking
from zlayer_native.errors import Closed, ZLayerError
from zlayer_native.system.process_bound import ProcessBound


class Loop(Protocol):
    """The part of `EventLoopThread` that an iterator needs."""

    def run[T](self, work: Coroutine[Any, Any, T], *, goes_on: bool = False) -> T: ...  # noqa: D102


@public_blocking
class ClosableIterator[T](ProcessBound, Iterator[T]):
    """What a blocking watch, listing or election returns: an iterator that any thread can stop.

    ```python
    changes = client.values.watch("conf/")
    threading.Thread(target=follow, args=(changes,)).start()
    changes.close()  # The thread's `for` loop ends.
    ```
    """

    def __init__(self, items: AsyncIterator[T], loop: Loop) -> None:
        self._items = items
        self._loop = loop
        self._has_begun = False
        self._is_closed = False
        #: Held by the task that waits for an item, or that closes `_items`.
        self._turn = asyncio.Lock()
        self._waiting: asyncio.Task[Any] | None = None

    def _describe(self) -> str:
        return "closed" if self._is_closed else "open"

    def __next__(self) -> T:
        if self._is_closed:
            raise StopIteration
        try:
            item = self._loop.run(self._next())
        except StopAsyncIteration:
            self._is_closed = True
            raise StopIteration from None
        except BaseException as error:
            # As with a generator, an error or an interrupt ends the iteration.
            self.close()
            if isinstance(error, Closed) and (self._has_begun or error.is_meanwhile):
                raise StopIteration from None
            if isinstance(error, ZLayerError | KeyboardInterrupt):
                error.__traceback__ = None
            raise
        self._has_begun = True
        return item

    async def _next(self) -> T:
        async with self._turn:
            if self._is_closed:
                raise StopAsyncIteration
            self._waiting = asyncio.current_task()
            try:
                return await anext(self._items)
            finally:
                self._waiting = None

    def close(self) -> None:
        """End the iteration, also while it waits. Any thread or signal handler may call this.

        A candidate leaves the election. If it leads, its term's `lost` is set, and it resigns.
        """
        self._is_closed = True
        # In a forked child, or after the client was closed, there is nothing left to stop.
        with contextlib.suppress(ZLayerError):
            self._loop.run(self._close(), goes_on=True)

    async def _close(self) -> None:
        if (waiting := self._waiting) is not None:
            self._waiting = None  # A second cancellation would interrupt its clean-up.
            waiting.cancel()
        async with self._turn:
            if (close := getattr(self._items, "aclose", None)) is not None:
                await close()

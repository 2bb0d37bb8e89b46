"""Replicated objects without asyncio."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

from zlayer_native._public import public_blocking
from zlayer_native.errors import Closed
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.replicated import model
from zlayer_native.library.replicated.copy import Copy
from zlayer_native.library.values.kv import KV
from zlayer_native.model.scalars.arguments import Duration


@public_blocking
class Replicated(model.Replicated):
    """The same as `zlayer_native.Replicated`; it tells type checkers that calls are not awaited.

    To use one class both ways, declare `class BlockingSeats(Seats, blocking.Replicated): ...`.
    """

    def _blocks(self) -> None:
        """Mark the class for type checkers."""


class _BlockingLink:
    """Runs the calls of an open object on the event loop of its copy; see `model.Link`."""

    def __init__(self, copy: Copy[Any], loop: EventLoopThread) -> None:
        self._copy = copy
        self._loop = loop

    def call(self, function: Callable[..., Any], args: Any, kwargs: Any) -> Any:
        return self._loop.run(self._copy.finished_call(function, args, kwargs)).outcome()

    def sync(self) -> None:
        self._loop.run(self._copy.sync())

    def changed(self, timeout: Duration | None) -> bool:
        return self._loop.run(self._copy.changed(timeout))

    def wait_for(self, condition: Callable[[], object], timeout: Duration | None) -> None:
        self._loop.run(self._copy.wait_for(condition, timeout))

    def between_commands(self, function: Callable[[], Any]) -> Any:
        async def call() -> Any:
            return function()

        if self._loop.is_current or self._copy.has_stopped:
            return function()
        return self._loop.run(call())


@contextlib.contextmanager
def open_blocking(
    values: KV, loop: EventLoopThread, name: str, kind: Any, **options: Any
) -> Iterator[Any]:
    """Open a copy on `loop`, for use from any thread; the options are those of `Copy`."""

    async def create() -> Copy[Any]:
        return Copy(values, name, kind, **options)

    copy = loop.run(create())
    model.set_link(copy.instance, _BlockingLink(copy, loop))
    error: BaseException | None = None
    try:
        loop.run(copy.open())
        yield copy.instance
    except BaseException as raised:
        error = raised
        raise
    finally:
        if not loop.is_inherited:
            with contextlib.suppress(Closed):  # Closing the client has ended the copy's tasks.
                loop.run(copy.close(error))

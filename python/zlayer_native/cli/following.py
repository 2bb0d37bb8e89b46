"""Runs what the library waits for and follows, for verbs that print between the steps.

The event loop runs only within a step. So a verb prints, and is interrupted, as any program is.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys
import threading
from collections.abc import AsyncGenerator, Awaitable, Coroutine, Generator, Iterator
from types import FrameType
from typing import Any, TypeVar

from zlayer_native.client.http.backend import HttpBackend
from zlayer_native.client.http.client import Api
from zlayer_native.model.text import text

_T = TypeVar("_T")


def backend_of(api: Api) -> HttpBackend:
    """Return a backend that says on standard error when the servers are away."""
    return HttpBackend(api, text.note)


@contextlib.contextmanager
def _loop() -> Iterator[asyncio.AbstractEventLoop]:
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        loop.set_exception_handler(lambda *_: None)  # An interrupt leaves errors that nobody takes.
        try:
            yield loop
        finally:
            _end_tasks(loop, sys.exception())
            loop.run_until_complete(loop.shutdown_asyncgens())


def _end_tasks(loop: asyncio.AbstractEventLoop, cause: BaseException | None) -> None:
    for task in (tasks := asyncio.all_tasks(loop)):
        task.cancel()
    while not all(task.done() for task in tasks):
        try:
            loop.run_until_complete(asyncio.wait(tasks))
        except KeyboardInterrupt as interrupt:
            if interrupt is not cause:  # That one stops the loop again in each task that it passes.
                raise


def _step(loop: asyncio.AbstractEventLoop, work: Awaitable[_T]) -> _T:
    """Run the loop until the work ends. The first interrupt cancels it, and is raised afterwards.

    Raised inside the loop, an interrupt can drop the callback that wakes a task, which then never
    ends. A second interrupt is raised at once, in case the work blocks.
    """
    tasks: list[asyncio.Task[Any]] = []
    interrupts: list[KeyboardInterrupt] = []
    handlers = {
        number: handler
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        if callable(handler := signal.getsignal(number))
        and threading.current_thread() is threading.main_thread()
    }

    def defer(number: int, frame: FrameType | None) -> None:
        try:
            handlers[signal.Signals(number)](number, frame)
        except KeyboardInterrupt as interrupt:
            interrupts.append(interrupt)
            if len(interrupts) > 1:
                raise
            loop.call_soon_threadsafe(cancel)

    def cancel() -> None:
        for task in tasks:
            task.cancel()

    async def run() -> _T:
        tasks.extend(filter(None, [asyncio.current_task()]))
        if interrupts:
            cancel()
        return await work

    try:
        for number in handlers:
            signal.signal(number, defer)
        return loop.run_until_complete(run())
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if interrupts:
            raise interrupts[-1] from None


def complete(work: Coroutine[Any, Any, _T]) -> _T:
    """Run a coroutine to its end."""
    with _loop() as loop:
        return _step(loop, work)


def each(items: AsyncGenerator[_T]) -> Generator[_T]:
    """Yield what an asynchronous generator yields."""
    with _loop() as loop, contextlib.suppress(StopAsyncIteration):
        while True:
            yield _step(loop, anext(items))

"""Runs the library's coroutines and async generators from synchronous commands.

The event loop runs only during a step, so a command prints and handles Ctrl-C like any synchronous
program.
"""

import asyncio
import contextlib
import selectors
import signal
import socket
import sys
import threading
from collections.abc import AsyncGenerator, Awaitable, Coroutine, Generator, Iterator
from types import FrameType
from typing import Any

from zlayer_native.client.http.client import Api
from zlayer_native.client.remote.remote_backend import RemoteBackend
from zlayer_native.model.text import text
from zlayer_native.system.processes.stop_signals import STOP_SIGNALS


def backend_of(api: Api) -> RemoteBackend:
    """Return a backend that reports unreachable servers on standard error."""
    return RemoteBackend(api, text.note, translates=False)


class _Loop(asyncio.SelectorEventLoop):
    """An event loop that wakes up when a byte is written to `alarm`.

    Python runs a signal's handler between two instructions of the main thread. Without this, a
    signal that comes just before the loop waits, or goes to another thread, would not be handled
    until that wait has ended.
    """

    def __init__(self) -> None:
        # The kqueue of macOS reports neither the end of a file, nor every kind of terminal.
        super().__init__(None if sys.platform == "linux" else selectors.SelectSelector())
        self._woken, self.alarm = socket.socketpair()
        self.alarm.setblocking(False)
        self.add_reader(self._woken, self._woken.recv, 4096)

    def close(self) -> None:
        super().close()
        self._woken.close()
        self.alarm.close()


@contextlib.contextmanager
def _loop() -> Iterator[_Loop]:
    with contextlib.closing(_Loop()) as loop:
        # Ignore the unretrieved exceptions that an interrupt leaves.
        loop.set_exception_handler(lambda *_: None)
        try:
            yield loop
        finally:
            _end_tasks(loop, sys.exception())
            _run(loop, loop.shutdown_asyncgens())


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def _run[T](loop: _Loop, work: Awaitable[T]) -> T:
    """Run the loop until the work ends, and let signals wake the loop meanwhile.

    The wakeup descriptor is set for each run, and not once, because verbs nest event loops.
    """
    if not _is_main_thread():
        return loop.run_until_complete(work)
    before = -1
    try:
        before = signal.set_wakeup_fd(loop.alarm.fileno(), warn_on_full_buffer=False)
        return loop.run_until_complete(work)
    finally:
        signal.set_wakeup_fd(before)


def _end_tasks(loop: _Loop, cause: BaseException | None) -> None:
    for task in (tasks := asyncio.all_tasks(loop)):
        task.cancel()
    while not all(task.done() for task in tasks):
        try:
            _run(loop, asyncio.wait(tasks))
        except KeyboardInterrupt as interrupt:
            if interrupt is not cause:  # The original interrupt is raised again by each task.
                raise


def _step[T](loop: _Loop, work: Awaitable[T]) -> T:
    """Run the loop until the work ends. The first interrupt cancels it, and is raised afterwards.

    Raised inside the loop, an interrupt can drop the callback that wakes a task, which then never
    ends. A second interrupt is raised at once, in case the work blocks.
    """
    tasks: list[asyncio.Task[Any]] = []
    interrupts: list[KeyboardInterrupt] = []
    handlers = {
        number: handler
        for number in STOP_SIGNALS
        if callable(handler := signal.getsignal(number)) and _is_main_thread()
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

    async def run() -> T:
        tasks.extend(filter(None, [asyncio.current_task()]))
        if interrupts:
            cancel()
        return await work

    try:
        for number in handlers:
            signal.signal(number, defer)
        return _run(loop, run())
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if interrupts:
            raise interrupts[-1] from None


def complete[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine to its end."""
    with _loop() as loop:
        return _step(loop, work)


def each[T](items: AsyncGenerator[T]) -> Generator[T]:
    """Yield what an asynchronous generator yields."""
    with _loop() as loop, contextlib.suppress(StopAsyncIteration):
        while True:
            yield _step(loop, anext(items))

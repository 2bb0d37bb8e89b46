"""Daemon thread with an event loop, for programs without one.

Nothing on this loop uses grpc.aio (see `enroll_subprocess`), so it can run beside any other loop.
"""

import asyncio
import concurrent.futures
import contextlib
import threading
from collections.abc import Awaitable, Callable
from typing import Any

from zlayer_native.system.supervision import start


class LoopThread:
    """Runs one coroutine until it ends or is cancelled.

    Args:
        main: makes the coroutine, on the thread.
    """

    def __init__(self, main: Callable[[], Awaitable[None]]) -> None:
        self._main = main
        self._loop: asyncio.AbstractEventLoop | None = None
        self._task: asyncio.Task[None] | None = None
        self._running = threading.Event()
        #: Done when the coroutine has ended; holds its error. The result is None.
        self.ended: concurrent.futures.Future[Any] = concurrent.futures.Future()
        # A daemon thread does not keep a program alive that forgets to stop its worker.
        self._thread = threading.Thread(target=self._run, name="zlayer-worker", daemon=True)

    def start(self) -> None:
        """Start the thread; return when the loop runs."""
        self._thread.start()
        self._running.wait()

    def _run(self) -> None:
        try:
            # Explicit: an event-loop policy may select uvloop, which belongs to the main thread.
            with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
                runner.run(self._supervise())
        except asyncio.CancelledError:
            self.ended.set_result(None)
        except BaseException as error:
            self.ended.set_exception(error)
        else:
            self.ended.set_result(None)
        finally:
            self._running.set()

    async def _supervise(self) -> None:
        self._loop, self._task = asyncio.get_running_loop(), asyncio.current_task()
        self._running.set()
        await self._main()

    def cancel(self) -> None:
        """Cancel the coroutine if it is still running. Thread-safe."""
        task = self._task
        if task is not None:
            self._call(task.cancel)

    def wait_for(self, event: asyncio.Event, timeout: float | None = None) -> bool:
        """Wait for an event of the loop or the coroutine's end; return whether the event was set.

        After a timeout `ended` is not done.

        Args:
            event: belongs to the loop.
            timeout: seconds; None waits for ever.
        """
        seen: concurrent.futures.Future[bool] = concurrent.futures.Future()
        watching: list[asyncio.Task[Any]] = []

        def watch() -> None:
            if self._task is None or self._task.done():
                return  # The loop is shutting down, and would close without cancelling a new task.
            task = start(event.wait())
            task.add_done_callback(lambda task: seen.set_result(not task.cancelled()))
            watching.append(task)

        self._call(watch)
        try:
            first = concurrent.futures.FIRST_COMPLETED
            concurrent.futures.wait({seen, self.ended}, timeout, first)
            if seen.done() and not seen.result():
                # The loop is cancelling its tasks, so it is about to end.
                concurrent.futures.wait({self.ended})
            return seen.done() and seen.result()
        finally:
            self._call(lambda: [task.cancel() for task in watching])

    def _call(self, work: Callable[[], object]) -> None:
        """Call `work` on the loop. If the loop is closed, `ended` is done or about to be."""
        if self._loop is not None:
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(work)

    def join(self, timeout: float | None = None) -> bool:
        """Wait for the thread, `timeout` seconds at most; return whether it has ended."""
        self._thread.join(timeout)
        return not self._thread.is_alive()

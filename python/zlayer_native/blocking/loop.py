"""An event loop in a thread, and calls that wait for what it runs."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import signal
import sys
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator
from typing import Any, Generic, TypeVar

from zlayer_native.errors import Closed, ZLayerError
from zlayer_native.system.process_bound import check_process, short_traceback
from zlayer_native.system.supervision import start

#: Seconds for what still runs when the interpreter ends. Chosen.
_EXIT_SECS = 2.0
#: Seconds of one wait for a lock, or no limit: on Windows, Ctrl-C does not interrupt it.
_WAIT_SECS = 0.2 if sys.platform == "win32" else -1

_T = TypeVar("_T")


class _Call(Generic[_T]):
    """A coroutine on an event loop that another thread waits for."""

    def __init__(self, work: Coroutine[Any, Any, _T]) -> None:
        self._work = work
        self._task: asyncio.Task[_T] | None = None
        #: Its result, or nothing yet.
        self._results: list[_T] = []
        self._error: BaseException | None = None
        self.has_ended = False
        # No `Condition`, nor a future that has one: an interrupt in the midst of its Python code
        # can leave it locked, and the event loop would wait for that for ever.
        self._running = threading.Lock()
        self._running.acquire()

    def begin(self) -> None:
        """Start it, on the loop."""
        if not self.has_ended:
            self._task = start(self._work)
            self._task.add_done_callback(self._hand_over)

    def cancel(self, *, if_begun: bool) -> None:
        """Cancel it, on the loop; one that has begun only `if_begun`."""
        if self._task is None:
            self.refuse()
        elif if_begun:
            self._task.cancel()

    def refuse(self, error: ZLayerError | None = None) -> None:
        """End it before it has begun."""
        if not self.has_ended:
            self._work.close()
            self._end(error or Closed())

    def _hand_over(self, task: asyncio.Task[_T]) -> None:
        if task.cancelled():
            self._end(Closed(is_meanwhile=True))
        elif (error := task.exception()) is not None:
            self._end(error)
        else:
            self._results.append(task.result())
            self._end(None)

    def _end(self, error: BaseException | None) -> None:
        self._error = error
        self.has_ended = True
        with contextlib.suppress(RuntimeError):  # Refused by two threads at once.
            self._running.release()

    def wait(self) -> None:
        """Wait for its end, in another thread."""
        if not self.has_ended:
            while not self._running.acquire(timeout=_WAIT_SECS):
                pass

    def result(self) -> _T:
        """Wait for its end; return its result, or raise its error."""
        self.wait()
        if self._error is not None:
            raise self._error
        return self._results[0]


class EventLoopThread:
    """An event loop in a thread, for the process that made it.

    Args:
        in_child: what a forked child is told to do instead of using it.
    """

    def __init__(self, in_child: str) -> None:
        self._process = os.getpid()
        self._in_child = in_child
        self._ending = asyncio.Event()
        #: Calls whose work may not have begun.
        self._waiting: set[_Call[Any]] = set()
        self._is_started = threading.Event()
        self._refusal: ZLayerError | None = None
        self._is_over = False

    def start(self) -> None:
        """Start the thread; `end` it also when this is interrupted.

        Raises:
            ZLayerError: threads are green ones here, and another of them runs an event loop.
        """
        # Signals wait until the thread runs: one in between would leave it half made.
        signals = _block_signals(())
        try:
            _block_signals(signal.valid_signals())
            self._loop = asyncio.new_event_loop()
            self._thread = threading.Thread(
                target=self._serve, args=(signals,), name="zlayer-cluster", daemon=True
            )
            self._thread.start()
            self._is_started.set()
            # After that a daemon thread stands still, and whoever waits for it waits for ever.
            atexit.register(self.end, _EXIT_SECS)
        finally:
            _block_only(signals)
        self.run(asyncio.sleep(0))

    @property
    def is_inherited(self) -> bool:
        """Whether this is a forked child, which has no such thread."""
        return os.getpid() != self._process

    def check_process(self) -> None:
        """Refuse to be used in a forked child.

        Raises:
            ForkedProcess: this is one.
        """
        check_process(self._process, self._in_child)

    def run(self, work: Coroutine[Any, Any, _T], *, goes_on: bool = False) -> _T:
        """Run `work` and return its result.

        An interrupt of the waiting thread is raised when `work` has ended.

        Args:
            work: the coroutine.
            goes_on: an interrupt does not cancel it, once it has begun.

        Raises:
            ForkedProcess: this is a forked child.
            Closed: the thread has ended, or does meanwhile.
        """
        call = _Call(work)
        try:
            self.check_process()
            self._waiting.add(call)
            self._schedule(call, lambda: self._begin(call))
            return call.result()
        except ZLayerError:
            call.refuse()  # Nothing, but in a forked child.
            raise
        except BaseException:
            if not call.has_ended:
                self._schedule(call, lambda: call.cancel(if_begun=not goes_on))
                call.wait()
            raise
        finally:
            self._waiting.discard(call)

    def _begin(self, call: _Call[Any]) -> None:
        if self._ending.is_set():  # Nobody would cancel it any more.
            call.refuse()
        else:
            call.begin()

    def _schedule(self, call: _Call[Any], step: Callable[[], None]) -> None:
        try:
            if self._is_over:
                raise RuntimeError
            self._loop.call_soon_threadsafe(step)
        except RuntimeError:  # The loop is closed.
            call.refuse(self._refusal)

    @short_traceback
    def each(self, items: AsyncIterator[_T]) -> Iterator[_T]:
        """Yield what an asynchronous iterator yields."""

        async def step() -> _T:
            return await anext(items)

        with contextlib.suppress(StopAsyncIteration):
            while True:
                yield self.run(step())

    def end(self, timeout: float | None = None) -> None:
        """Cancel what still runs, wait for its end, and end the thread. Nothing in a child.

        Args:
            timeout: longest wait in seconds; None waits for ever.
        """
        if self.is_inherited:
            for task in asyncio.all_tasks(self._loop):
                # They go on in the parent: asyncio need not report them here as lost.
                task._log_destroy_pending = False  # type: ignore[attr-defined]
        elif self._is_started.is_set() and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._ending.set)
            self._thread.join(timeout)
        self._is_over = True
        atexit.unregister(self.end)

    def _serve(self, signals: set[int]) -> None:
        self._is_started.wait()
        _block_only(signals)
        if _has_running_loop():
            self._refusal = ZLayerError(
                "an event loop is already running in this thread, because asyncio sees all of "
                "gevent's threads as one: share one client among them, or use separate processes"
            )
            self._loop.close()
        else:
            try:
                # Cancels the tasks that are left, and waits for them, for generators and threads.
                with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
                    runner.run(self._ending.wait())
            except RuntimeError:
                # From Python 3.12 on an interpreter that ends gives asyncio no thread to wait in.
                if threading.main_thread().is_alive():
                    raise
        # What came too late for the loop.
        for call in self._waiting.copy():
            call.refuse(self._refusal)


def _block_signals(numbers: Iterable[int]) -> set[int]:
    """Block further signals in this thread, where the system can; return those that were."""
    if sys.platform == "win32":
        return set()
    return signal.pthread_sigmask(signal.SIG_BLOCK, numbers)


def _block_only(numbers: Iterable[int]) -> None:
    if sys.platform != "win32":
        signal.pthread_sigmask(signal.SIG_SETMASK, numbers)


def _has_running_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True

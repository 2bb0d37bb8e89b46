"""An event loop in a background thread, and blocking calls into it."""

import asyncio
import atexit
import contextlib
import os
import signal
import sys
import threading
import weakref
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from typing import Any

from zlayer_native.errors import Closed, ZLayerError
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.system.process_bound import check_process
from zlayer_native.system.supervision import start

#: Seconds to wait for running tasks when the interpreter exits.
_EXIT_SECS = 2.0
#: Timeout of each wait for a lock. Only Windows needs one, as Ctrl-C can't interrupt the wait.
_WAIT_SECS = 0.2 if sys.platform == "win32" else -1


class _Call[T]:
    """A coroutine on an event loop that another thread waits for.

    Args:
        work: the coroutine.
        on_end: called once it has ended, in any thread.
    """

    def __init__(
        self, work: Coroutine[Any, Any, T], on_end: Callable[[], object] = lambda: None
    ) -> None:
        self._work = work
        self._on_end = on_end
        self._task: asyncio.Task[T] | None = None
        #: Holds the result once there is one.
        self._results: list[T] = []
        self._error: BaseException | None = None
        self.has_ended = False
        # A plain lock, not a `Condition` or a future: an interrupt inside their Python code can
        # leave them locked, and the event loop would then block forever.
        self._running = threading.Lock()
        self._running.acquire()

    def begin(self) -> None:
        """Start the coroutine. Call this on the loop."""
        if not self.has_ended:
            self._task = start(self._work)
            self._task.add_done_callback(self._on_done)

    def cancel(self, *, if_begun: bool) -> None:
        """Cancel the call on the loop; if it has already started, only with `if_begun`."""
        if self._task is None:
            self.refuse()
        elif if_begun:
            self._task.cancel()

    def refuse(self, error: ZLayerError | None = None) -> None:
        """Fail a call that has not started."""
        if not self.has_ended:
            self._work.close()
            self._end(error or Closed())

    def _on_done(self, task: asyncio.Task[T]) -> None:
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
        with contextlib.suppress(RuntimeError):  # Two threads may fail it concurrently.
            self._running.release()
        self._on_end()

    def wait(self) -> None:
        """Block until the call has ended. Call this from another thread."""
        if not self.has_ended:
            while not self._running.acquire(timeout=_WAIT_SECS):
                pass

    def result(self) -> T:
        """Block until the call has ended; return its result, or raise its error."""
        self.wait()
        if self._error is not None:
            raise self._error
        return self._results[0]


class EventLoopThread:
    """An event loop in a background thread, usable only by the process that created it.

    Args:
        in_child: advice for a forked child that tries to use it.
    """

    def __init__(self, in_child: str) -> None:
        self._process = os.getpid()
        self._in_child = in_child
        self._ending = asyncio.Event()
        #: Calls whose coroutine may not have started yet.
        self._waiting: set[_Call[Any]] = set()
        self._is_started = threading.Event()
        self._refusal: ZLayerError | None = None
        self._is_over = False
        #: Whether threads are green threads, as under gevent; known once `start` has returned.
        self.is_green = False
        self._lock_type = threading.Lock

    @property
    def has_green_callers(self) -> bool:
        """Whether callers may be green threads, also if gevent has patched after the start."""
        return self.is_green or threading.Lock is not self._lock_type

    def start(self) -> None:
        """Start the thread. Call `end` even if this is interrupted.

        Raises:
            ZLayerError: threads are green threads, as under gevent, and another one runs an event
                loop.
        """
        # Block signals until the thread runs: an interrupt would leave it half initialised.
        signals = _block_signals(())
        try:
            _block_signals(signal.valid_signals())
            self._loop = asyncio.new_event_loop()
            self._thread = threading.Thread(
                target=self._serve, args=(signals,), name="zlayer-cluster", daemon=True
            )
            self._thread.start()
            self.thread_id = self._thread.ident
            self._is_started.set()
            # After the exit handlers, daemon threads are frozen, and any wait for them would hang.
            atexit.register(self.end, _EXIT_SECS)
        finally:
            _set_signal_mask(signals)
        self.is_green = self.run(_native_thread_id()) == threading.get_native_id()
        if self.is_green:
            _green_loops.add(self._loop)
            self._wake_for_other_green_threads()

    def _wake_for_other_green_threads(self) -> None:
        """Make asyncio's `to_thread` wake the loop, which it takes for its worker's own."""
        call_soon, from_outside = self._loop.call_soon, self._loop.call_soon_threadsafe

        def call_from_any_thread(*arguments: Any, **options: Any) -> asyncio.Handle:
            return (call_soon if self.is_current else from_outside)(*arguments, **options)

        self._loop.call_soon = call_from_any_thread  # type: ignore[method-assign, assignment]

    @property
    def is_inherited(self) -> bool:
        """Whether this is a forked child, which has no such thread."""
        return os.getpid() != self._process

    @property
    def is_current(self) -> bool:
        """Whether the caller runs in the loop's own thread."""
        return threading.current_thread() is self._thread

    def check_process(self) -> None:
        """Check that this is not a forked child.

        Raises:
            ForkedProcess: this is a forked child.
        """
        check_process(self._process, self._in_child)

    def run[T](self, work: Coroutine[Any, Any, T], *, goes_on: bool = False) -> T:
        """Run `work` and return its result.

        An interrupt of the waiting thread is raised only after `work` has ended.

        Args:
            work: the coroutine.
            goes_on: whether `work` continues after an interrupt, once it has started.

        Raises:
            ForkedProcess: this is a forked child.
            Closed: the thread has ended, or ends during the call.
            ZLayerError: the caller runs in the loop's own thread.
        """
        call = _Call(work)
        try:
            self._check_caller()
            self._waiting.add(call)
            self._schedule(call, lambda: self._begin(call))
            return call.result()
        except ZLayerError:
            call.refuse()  # Only has an effect if the call was never scheduled.
            raise
        except BaseException:
            if not call.has_ended:
                self._schedule(call, lambda: call.cancel(if_begun=not goes_on))
                call.wait()
            raise
        finally:
            self._waiting.discard(call)

    async def run_from_loop[T](self, work: Coroutine[Any, Any, T]) -> T:
        """As `run`, for a task of another event loop. A cancellation does not wait for `work`."""
        loop, has_ended = asyncio.get_running_loop(), asyncio.Event()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # That loop is closed.
                loop.call_soon_threadsafe(has_ended.set)

        call = _Call(work, wake)
        try:
            self._check_caller()
            self._waiting.add(call)
            self._schedule(call, lambda: self._begin(call))
            await has_ended.wait()
            return call.result()
        except ZLayerError:
            call.refuse()
            raise
        except asyncio.CancelledError:
            self._schedule(call, lambda: call.cancel(if_begun=True))
            raise
        finally:
            self._waiting.discard(call)

    def run_in_caller[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine that never suspends in the calling thread; raises as `run`."""
        try:
            if os.getpid() != self._process or threading.get_ident() == self.thread_id:
                self._check_caller()
            if self._is_over:
                raise Closed
            work.send(None)
        except StopIteration as end:
            result: T = end.value
            return result
        finally:
            work.close()
        raise RuntimeError(f"{work!r} has suspended, and needs an event loop")

    def _check_caller(self) -> None:
        self.check_process()
        if self.is_current:
            raise ZLayerError(
                "this blocking call would wait for itself: a command, a condition of `wait_for`"
                " and a function of `between_commands` run in the thread that serves the call."
                " Make the call before or after them"
            )

    def _begin(self, call: _Call[Any]) -> None:
        if self._ending.is_set():  # The shutdown would no longer cancel it.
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

    def each[T](self, items: AsyncIterator[T]) -> ClosableIterator[T]:
        """Iterate over an asynchronous iterator, blocking for each item."""
        return ClosableIterator(items, self)

    def end(self, timeout: float | None = None) -> None:
        """Cancel the running tasks, wait for them, and stop the thread. A no-op in a forked child.

        Args:
            timeout: longest wait in seconds; None waits for ever.
        """
        if self.is_inherited:
            for task in asyncio.all_tasks(self._loop):
                # The tasks keep running in the parent, so asyncio should not report them as lost.
                task._log_destroy_pending = False  # type: ignore[attr-defined]
        elif self._is_started.is_set() and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._ending.set)
            self._thread.join(timeout)
        self._is_over = True
        atexit.unregister(self.end)

    def _serve(self, signals: set[int]) -> None:
        self._is_started.wait()
        _set_signal_mask(signals)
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
                # An exiting interpreter can't start the thread that asyncio
                # waits in.
                if threading.main_thread().is_alive():
                    raise
        # Fail the calls that arrived too late for the loop.
        for call in self._waiting.copy():
            call.refuse(self._refusal)


def _freeze_green_loops() -> None:
    """Stop the parent's loops in a forked child. Unlike threads, green threads survive a fork."""
    for loop in _green_loops:
        # The loop calls this after each wait, before it runs anything.
        loop._process_events = lambda _: threading.Event().wait()  # type: ignore[attr-defined]


_green_loops: weakref.WeakSet[asyncio.AbstractEventLoop] = weakref.WeakSet()
if sys.platform != "win32":
    os.register_at_fork(after_in_child=_freeze_green_loops)


def _block_signals(numbers: Iterable[int]) -> set[int]:
    """Block more signals in this thread, where supported; return the previous mask."""
    if sys.platform == "win32":
        return set()
    return signal.pthread_sigmask(signal.SIG_BLOCK, numbers)


def _set_signal_mask(numbers: Iterable[int]) -> None:
    if sys.platform != "win32":
        signal.pthread_sigmask(signal.SIG_SETMASK, numbers)


async def _native_thread_id() -> int:
    return threading.get_native_id()


def _has_running_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True

"""Locks without asyncio, for a cluster, a worker or a client."""

import contextlib
import threading
import time
from collections.abc import Callable, Coroutine
from types import TracebackType
from typing import Any, Self

from zlayer_native._public import public_blocking
from zlayer_native.errors import Closed, LockTimeout, ZLayerError
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.locks.acquisitions import Acquisitions
from zlayer_native.library.locks.hold import Hold
from zlayer_native.library.locks.lock import Lock as AsyncLock
from zlayer_native.library.locks.lock_base import (
    LockBase,
    raise_if_lost,
    under_lock,
    wait_of,
)
from zlayer_native.model.scalars.arguments import Duration


class _LockOfAnotherLoop(AsyncLock):
    """A blocking lock for a coroutine, whose event loop keeps running during the wait."""

    def __init__(self, acquisitions: Acquisitions, loop: EventLoopThread) -> None:
        super().__init__(acquisitions)
        self._loop = loop

    async def _on_loop(self, work: Coroutine[Any, Any, None]) -> None:
        await self._loop.run_from_loop(work)

    async def _release(self, hold: Hold | None) -> None:
        if hold is not None and not self._loop.is_inherited:
            self._acquisitions.release_soon(hold)  # Even if this task is cancelled at once.
            with contextlib.suppress(Closed):
                await super()._release(hold)


@public_blocking
class Lock(LockBase):
    """A lock of the cluster: `with cluster.lock("migrate", ttl=30) as lock`.

    While it is held, the holder's writes of values are refused once the lock is lost. Threads can
    share the object, and then take turns, unless it is a semaphore or shared. Each acquisition gets
    a new fence.

    As a decorator, it runs each call of a `def` or `async def` function in such a block.

    A lock that is held at a fork stays with the parent: in the child, its attributes raise
    `ForkedProcess`.

    Attributes:
        name: name of the lock.
    """

    def __init__(self, acquisitions: Acquisitions, loop: EventLoopThread) -> None:
        acquisitions.ends_with_loop = True
        self.name = acquisitions.name
        self._acquisitions = acquisitions
        self._loop = loop

    def _current(self) -> Hold | None:
        return self._acquisitions.current()

    @property
    def _cluster_id(self) -> str:
        return self._acquisitions.core.cluster_id

    @property
    def lost(self) -> threading.Event:
        """Event that is set when the lock is lost; stop the work that it protects.

        Each check compares the clock with the lease's deadline, so it is right even after a pause.
        """
        self._loop.check_process()
        return (self._current() or self._acquisitions).loss_events.for_threads

    def acquire(self, blocking: bool = True, timeout: Duration | None = None) -> bool:
        """Acquire the lock, and fence this thread's writes until `release`.

        The arguments, the result and the errors are those of `zlayer_native.Lock.acquire`.
        """
        wait = wait_of(blocking, timeout)
        has_own_limit = not blocking or timeout is not None
        self._loop.check_process()
        hold = self._acquisitions.new_hold(blocks_thread=True)
        try:
            self._acquire(hold, wait if has_own_limit else self._acquisitions.wait)
            hold.enter()
        except LockTimeout:
            if has_own_limit:
                return False
            raise
        except ZLayerError:
            raise
        except BaseException:  # An interrupt may arrive after the lock was granted.
            self._release(hold)
            raise
        return True

    def _acquire(self, hold: Hold, wait: float | None) -> None:
        loop, began = self._loop, time.monotonic()
        # A wait in the core would stop all green threads.
        if loop.has_green_callers or not loop.run_in_caller(
            self._acquisitions.acquire_in_caller(hold, wait)
        ):
            left = None if wait is None else max(0, wait - (time.monotonic() - began))
            loop.run(self._acquisitions.acquire(hold, left))

    def release(self) -> None:
        """Release the lock, if it is held. Any thread may call this; a forked child's does nothing.

        Raises:
            LockLost: the lock had already been lost.
            LockNotHeld: the caller has acquired the lock through another object.
        """
        hold, is_first = self._let_go(self._acquisitions.core.caller)
        self._release(hold)
        if is_first:
            raise_if_lost(hold)

    def _release(self, hold: Hold | None) -> None:
        if hold is None or self._loop.is_inherited:
            return
        try:
            with contextlib.suppress(Closed):  # Closing has released the lock.
                if not self._loop.run_in_caller(self._acquisitions.release_in_caller(hold)):
                    self._loop.run(self._acquisitions.release(hold), goes_on=True)
        except BaseException:  # Such as an interrupt, perhaps before the request was sent.
            self._acquisitions.release_soon(hold)
            raise

    def locked(self) -> bool:
        """Ask the servers whether any process holds the lock."""
        return self._loop.run(self._acquisitions.is_locked())

    def ended(self) -> str | None:
        """Wait until the lock is no longer held; return why it was lost, or None if released."""
        hold = self._own_hold()
        try:
            return self._loop.run(self._acquisitions.ended(hold))
        except Closed:
            return None if hold is None or not hold.is_lost else hold.loss

    def __call__[Function: Callable[..., Any]](self, function: Function) -> Function:
        """Decorate a function, so that each call runs in a block of this lock.

        An `async def` function waits without blocking its event loop, and a loss cancels it.
        """

        def for_tasks() -> _LockOfAnotherLoop:
            return _LockOfAnotherLoop(self._acquisitions, self._loop)

        return under_lock(function, self, for_tasks()._reopening_with(self, for_tasks))

    def __enter__(self) -> Self:
        """Acquire the lock. Raises as `acquire`."""
        self.acquire()
        self._open_block()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Release the lock.

        Raises:
            LockLost: the lock was lost during the block, and the block itself did not raise.
        """
        hold = self._close_block()
        self._release(hold)
        if kind is None:  # Otherwise the block's own exception is more useful.
            raise_if_lost(hold)

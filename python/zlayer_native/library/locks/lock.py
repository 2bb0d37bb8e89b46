"""Locks for asyncio. A block under a lock is cancelled if the lock is lost.

Rust renews the lease, so a busy event loop or a held GIL does not lose the lock. If renewal fails,
the block is cancelled by the holder's own clock before another process can acquire the lock. A
suspended process learns of the loss only when it resumes, so its writes of values carry the lock's
fence, and any other protected resource should reject a smaller `fence` than it has seen.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Generator
from types import TracebackType
from typing import Any, NoReturn, Self

from zlayer_native._public import public
from zlayer_native.errors import LockTimeout
from zlayer_native.library.locks.acquisitions import Acquisitions
from zlayer_native.library.locks.hold import Hold
from zlayer_native.library.locks.lock_base import LockBase, raise_if_lost, under_lock, wait_of
from zlayer_native.model.scalars.arguments import Duration


@public
class Lock(LockBase):
    """A lock of the cluster: `async with cluster.lock("migrate", ttl=30) as lock`.

    While it is held, the holder's writes of values are refused once the lock is lost. That includes
    the tasks that the holder starts. Tasks can share the object, and then take turns, unless
    it is a semaphore or shared. Each acquisition gets a new fence.

    As a decorator, it runs each call of an `async def` function in such a block.

    Attributes:
        name: name of the lock.
    """

    def __init__(self, acquisitions: Acquisitions) -> None:
        self.name = acquisitions.name
        self._acquisitions = acquisitions

    def _current(self) -> Hold | None:
        return self._acquisitions.current()

    @property
    def _cluster_id(self) -> str:
        return self._acquisitions.core.cluster_id

    @property
    def lost(self) -> asyncio.Event:
        """Event that is set when the lock is lost. Each check asks the clock, as `is_lost` does."""
        return (self._own_hold() or self._acquisitions).loss_events.for_tasks

    async def _on_loop(self, work: Coroutine[Any, Any, None]) -> None:
        """Run `work` on the core's event loop."""
        await work

    async def acquire(self, blocking: bool = True, timeout: Duration | None = None) -> bool:
        """Acquire the lock, and fence this task's writes until `release`.

        A loss cancels the task only after `guard`.

        Args:
            blocking: False does not wait for another holder.
            timeout: how long to wait, instead of the lock's `wait`; -1 waits indefinitely.

        Returns:
            True, or False if `blocking` or `timeout` has ended the wait.

        Raises:
            LockTimeout: neither was given, and the lock's own `wait` ran out.
            NestedLock: this task already holds the lock.
            InvalidRequest: the name is not valid.
            LimitReached: this client or cluster already waits for too many locks.
            NoLeader: there is no leader.
        """
        wait = wait_of(blocking, timeout)
        has_own_limit = not blocking or timeout is not None
        hold = self._acquisitions.new_hold(blocks_thread=False)
        try:
            limit = wait if has_own_limit else self._acquisitions.wait
            await self._on_loop(self._acquisitions.acquire(hold, limit))
        except LockTimeout:
            if has_own_limit:
                return False
            raise
        except asyncio.CancelledError:  # On another loop, the lock may be granted all the same.
            self._acquisitions.release_soon(hold)
            raise
        hold.enter()
        return True

    async def _acquire_unfenced(self) -> None:
        """Acquire the lock for the library itself, without an effect on the caller's writes."""
        hold = self._acquisitions.new_hold(blocks_thread=False)
        await self._acquisitions.acquire(hold, self._acquisitions.wait)

    async def release(self) -> None:
        """Release the lock, if it is held. Any task may call this, and none is cancelled after it.

        Raises:
            LockLost: the lock had already been lost.
            LockNotHeld: the caller has acquired the lock through another object.
        """
        hold, is_first = self._let_go(self._acquisitions.core.caller)
        await self._release(hold)
        if is_first:
            raise_if_lost(hold)

    async def _release(self, hold: Hold | None) -> None:
        if hold is not None:
            await self._on_loop(self._acquisitions.release(hold))

    def locked(self) -> Awaitable[bool]:
        """Ask the servers whether any process holds the lock: `if await lock.locked()`."""
        return _Question(self._acquisitions.is_locked)

    async def ended(self) -> str | None:
        """Wait until the lock is no longer held; return why it was lost, or None if released."""
        return await self._acquisitions.ended(self._own_hold())

    def __call__[CoroutineFunction: Callable[..., Awaitable[Any]]](
        self, function: CoroutineFunction
    ) -> CoroutineFunction:
        """Decorate an `async def` function, so that each call runs in a block of this lock."""
        return under_lock(function, None, self)

    async def __aenter__(self) -> Self:
        """Acquire the lock; its loss cancels the block. Raises as `acquire`."""
        await self.acquire()
        self._open_block().guard()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Release the lock.

        Raises:
            LockLost: the lock was lost, and the block was cancelled.
        """
        if (hold := self._close_block()) is None:
            return
        task = hold.cancelled_task if hold.cancelled_task is asyncio.current_task() else None
        is_delivered = kind is asyncio.CancelledError
        # A cancellation that is still pending could interrupt the release.
        was_pending = task is not None and not is_delivered and await _consume_cancellation()
        others = 0 if task is None else task.uncancel()
        await self._release(hold)
        if others and was_pending:
            raise asyncio.CancelledError from error  # Other code has also cancelled the task.
        # The block's own exception, or another cancellation, says more than the loss.
        if not others and (kind is None or (task is not None and is_delivered)):
            raise_if_lost(hold)


async def _consume_cancellation() -> bool:
    """Consume a pending cancellation of the current task; return whether there was one."""
    try:
        await asyncio.sleep(0)
    except asyncio.CancelledError:
        return True
    return False


class _Question:
    """An answer to await. Unlike a coroutine, it does not pass for true in an `if`."""

    def __init__(self, ask: Callable[[], Coroutine[Any, Any, bool]]) -> None:
        self._ask = ask

    def __await__(self) -> Generator[Any, None, bool]:
        return self._ask().__await__()

    def __bool__(self) -> NoReturn:
        raise TypeError("`locked()` asks the servers: write `await lock.locked()`")

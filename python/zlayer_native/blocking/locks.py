"""Locks and elections without asyncio, for a cluster, a worker or a client."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator, Callable, Coroutine
from types import TracebackType
from typing import Any, Protocol, Self, TypeAlias

from zlayer_native._public import public_blocking
from zlayer_native.blocking.iterators import ClosableIterator
from zlayer_native.blocking.loop import EventLoopThread
from zlayer_native.client.coordination.election import Leadership, election_lock, win
from zlayer_native.client.coordination.lock import Duration
from zlayer_native.client.coordination.lock import Lock as AsyncLock
from zlayer_native.errors import LockLost, ZLayerError
from zlayer_native.model.generated.coordination import HeldLock
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.system.process_bound import ProcessBound
from zlayer_native.system.supervision import spawn

#: Acquires a lock, or raises.
Acquire: TypeAlias = Callable[[AsyncLock], Coroutine[Any, Any, None]]


class Grantor(Protocol):
    """A source of locks: a cluster, or a worker's or client's access to one."""

    def lock(self, name: str, ttl: Duration = 30, wait: Duration | None = None) -> AsyncLock: ...  # noqa: D102
    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[Leadership]: ...  # noqa: D102
    async def lock_holder(self, name: str) -> LockHolder | None: ...  # noqa: D102


class _LossEvent(threading.Event):
    """Set when a lock is lost. Each check asks the clock, as a paused process learns late."""

    def __init__(self, lock: AsyncLock) -> None:
        super().__init__()
        self._lock = lock

    def is_set(self) -> bool:
        if not super().is_set() and self._lock.is_lost:
            self.set()
        return super().is_set()

    def wait(self, timeout: float | None = None) -> bool:
        return self.is_set() or super().wait(timeout) or self.is_set()


@public_blocking
class Lock(ProcessBound):
    """A lock of the cluster: `with cluster.lock("migrate", ttl=30) as lock`.

    The object can be reused after it is released; each acquisition gets a new fence. In a forked
    child its attributes raise `ForkedProcess`: the parent holds the lock, and the child would not
    notice its loss.
    """

    def __init__(self, lock: AsyncLock, loop: EventLoopThread) -> None:
        self._lock = lock
        self._loop = loop
        self._lost = _LossEvent(lock)
        self._watch: asyncio.Task[None] | None = None

    def _describe(self) -> str:
        return self._lock._describe()

    @property
    def name(self) -> str:
        """Name of the lock."""
        return self._lock.name

    @property
    def fence(self) -> int:
        """Fencing token of this acquisition; increases with each new holder.

        After a release, this is still the token of the last acquisition.

        Raises:
            ZLayerError: the lock has not been acquired.
        """
        return self._lock.fence

    @property
    def held(self) -> HeldLock:
        """The cluster's record of the lock. Raises an error if the lock is not held.

        A value that is bound to this record is deleted when the lock is released or lost.
        """
        return self._lock.held

    @property
    def _cluster_id(self) -> str:
        return self._lock._cluster_id

    @property
    def lost(self) -> threading.Event:
        """Event that is set when the lock is lost; stop the work that it protects.

        Each check compares the clock with the lease's deadline, so it is right even after a pause.
        """
        self._loop.check_process()
        return self._lost

    def acquire(self) -> None:
        """Acquire the lock, as `with` does, until `release`. Raises as `__enter__`."""
        try:
            self._loop.run(self._acquire(AsyncLock.acquire))
        except ZLayerError:
            raise
        except BaseException:  # An interrupt may arrive after the lock was granted.
            with contextlib.suppress(ZLayerError):
                self.release()
            raise

    async def _acquire(self, acquire: Acquire) -> None:
        await acquire(self._lock)
        # Use a new event, as code from the lost acquisition may still check the old one.
        if self._lost.is_set():
            self._lost = _LossEvent(self._lock)
        self._watch = spawn(self._watch_end(), f"lock {self.name}")

    async def _watch_end(self) -> None:
        try:
            if await self._lock.ended() is not None:
                self._lost.set()
        except asyncio.CancelledError:
            # The program is exiting inside the block. Release, so that others need not wait for the
            # TTL.
            with contextlib.suppress(LockLost):
                await self._release_and_notify()
            raise

    def release(self) -> None:
        """Release the lock, if it is held. Does nothing in a forked child.

        Raises:
            LockLost: the lock had already been lost.
        """
        try:
            self._release_once()
        except ZLayerError:
            raise
        except BaseException:  # An interrupt, perhaps before the request was sent.
            with contextlib.suppress(ZLayerError):
                self._release_once()
            raise

    def _release_once(self) -> None:
        if not self._loop.is_inherited:
            self._loop.run(self._release(), goes_on=True)

    async def _release(self) -> None:
        try:
            await self._release_and_notify()
        finally:
            if self._watch is not None:
                self._watch.cancel()

    async def _release_and_notify(self) -> None:
        try:
            await self._lock.release()
        except LockLost:
            self._lost.set()
            raise

    def __enter__(self) -> Self:
        """Acquire the lock.

        Raises:
            LockTimeout: another process still held the lock when `wait` ran out.
            InvalidRequest: the name or the ttl is out of range.
            NoLeader: there is no leader.
        """
        self.acquire()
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
        try:
            self.release()
        except ZLayerError:
            if kind is None:  # Otherwise the block's own exception is more useful.
                raise


class _Terms(AsyncIterator[Lock]):
    """The terms of one candidate.

    Args:
        new_term: returns the election's lock, not yet acquired.
    """

    def __init__(self, new_term: Callable[[], Lock]) -> None:
        self._new_term = new_term
        self.current: Lock | None = None

    async def __anext__(self) -> Lock:
        await self._resign()
        term = self._new_term()
        await term._acquire(win)
        self.current = term
        return term

    async def aclose(self) -> None:
        """Resign, after telling the loop's body, which may still run in another thread."""
        if self.current is not None:
            self.current.lost.set()
        await self._resign()

    async def _resign(self) -> None:
        if self.current is not None:
            with contextlib.suppress(ZLayerError):  # It was lost, or its lease will expire.
                await self.current._release()
            self.current = None


class _Campaign(ClosableIterator[Lock]):
    """An election's iterator. Leaving its `for` loop drops it, which resigns."""

    def __init__(self, new_term: Callable[[], Lock], loop: EventLoopThread) -> None:
        self._terms = _Terms(new_term)
        super().__init__(self._terms, loop)

    def __del__(self) -> None:
        if (term := self._terms.current) is None:
            return
        if term._loop.is_current:  # The garbage collector may run there, and must not block.
            spawn(self._terms.aclose(), f"lock {term.name}")
        else:
            with contextlib.suppress(ZLayerError):  # It was lost, or its lease will expire.
                term.release()


class Locks(ProcessBound):
    """Locks and elections, usable from any thread."""

    def __init__(self, grantor: Grantor, loop: EventLoopThread) -> None:
        self._grantor = grantor
        self._loop = loop

    def lock(self, name: str, ttl: Duration = 30, wait: Duration | None = None) -> Lock:
        """Return a cluster-wide lock; see `zlayer_native.Cluster.lock`.

        `with cluster.lock("migrate", ttl=30, wait=5) as lock: …  # lock.fence, lock.lost`
        """
        return Lock(self._grantor.lock(name, ttl, wait), self._loop)

    def lock_holder(self, name: str) -> LockHolder | None:
        """Return who holds a lock, or None if it is free. Does not join the lock's queue."""
        return self._loop.run(self._grantor.lock_holder(name))

    def election_leader(self, name: str) -> LockHolder | None:
        """Return who leads an election, or None if nobody does. Does not campaign."""
        return self.lock_holder(election_lock(name))

    def elect(self, name: str, ttl: Duration = 15) -> ClosableIterator[Lock]:
        """Campaign, and yield a term of leadership each time that this process is elected.

        `for term in cluster.elect("reports"): while not term.lost.is_set(): …  # term.fence`

        Only one process is the leader at a time. It resigns when the loop advances or exits.
        To stop the campaign from another thread, call `close` on the iterator.
        """

        def new_term() -> Lock:
            # Called only for its error in a mode without consensus.
            self._grantor.elect(name, ttl)
            return self.lock(election_lock(name), ttl)

        return _Campaign(new_term, self._loop)

"""Elections without asyncio, and the methods that return locks and elections."""

from collections.abc import AsyncIterator, Iterator
from types import TracebackType
from typing import Protocol, Self, cast
lazy from datetime import datetime

from zlayer_native._public import public_blocking
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.library.blocking.locks import Lock
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.blocking.value_calls import run_on
from zlayer_native.library.blocking.values import KV
from zlayer_native.library.locks import election
from zlayer_native.library.locks.acquisitions import Acquisitions, semaphore_mode, shared_mode
from zlayer_native.library.locks.lock_base import is_refusal_of
from zlayer_native.model.coordination import Coordination
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.system.process_bound import ProcessBound, short_traceback
lazy from zlayer_native.library.blocking.work_queue import WorkQueue
lazy from zlayer_native.library.recipes.once import win_period
lazy from zlayer_native.library.recipes.stored_queue import StoredQueue
lazy from zlayer_native.model.generated.coordination import LockMode


@public_blocking
class Leadership(Lock):
    """One term of leadership: a lock that `elect` has acquired. `with term` resigns at its end.

    Attributes:
        name: name of the election.
    """

    def __init__(self, name: str, acquisitions: Acquisitions, loop: EventLoopThread) -> None:
        super().__init__(acquisitions, loop)
        self.name = name

    def resign(self) -> None:
        """Give up the leadership; the same as `release`."""
        self.release()

    def __enter__(self) -> Self:
        """Enter the term, which is already won.

        Raises:
            LockNotHeld: this process has resigned.
        """
        self._open_block()
        return self

    def __exit__(  # type: ignore[override]
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> bool | None:
        """End the term. Neither its loss, nor a write that was refused for it, is an error."""
        hold = self._close_block()
        self._release(hold)
        return is_refusal_of(hold, error)


class _Campaign(ClosableIterator[Leadership]):
    """Yields this process's terms of leadership; see `election.Campaign`."""

    def __init__(self, campaign: election.Campaign, loop: EventLoopThread) -> None:
        self._candidate = election.Candidate(
            campaign.new_lock, lambda lock: Leadership(campaign.name, lock, loop)
        )
        self._thread = loop
        super().__init__(self._candidate, loop)

    def __iter__(self) -> Iterator[Leadership]:
        """Iterate for one `for` loop. Leaving the loop drops this generator, which resigns."""
        body = election.LoopBody(self._candidate)
        term: Leadership | None = None
        try:
            while (term := next(self, None)) is not None:
                yield body.begin(term)
                body.end()
        finally:
            body.resign_soon()
            # The garbage collector may run in the loop's thread, and must not block there.
            if term is not None and not self._thread.is_current:
                term._release(term._current())

    @short_traceback
    def __next__(self) -> Leadership:
        self._candidate.prepare(blocks_thread=True)
        term = super().__next__()
        self._candidate.enter()
        return term

    def close(self) -> None:
        """Leave the election. If this process leads, its term is lost, and it resigns."""
        self._candidate.leave()
        super().close()


class Grantor(Protocol):
    """A source of locks: a cluster, or a worker's or client's access to one."""

    def _coordination(self) -> Coordination: ...
    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[election.Leadership]: ...  # noqa: D102
    async def lock_holder(self, name: str) -> LockHolder | None: ...  # noqa: D102


class Locks(ProcessBound):
    """Locks, elections and what is built on them, usable from any thread."""

    values: KV

    def __init__(self, grantor: Grantor, loop: EventLoopThread) -> None:
        self._grantor = grantor
        self._loop = loop

    def _new_lock(
        self, name: str, ttl: Duration, wait: Duration | None, mode: LockMode | None
    ) -> Lock:
        lock = Lock(Acquisitions(self._grantor._coordination(), name, ttl, wait, mode), self._loop)
        return lock._reopening_with(self, lambda: self._new_lock(name, ttl, wait, mode))

    def lock(
        self, name: str, ttl: Duration = 30, wait: Duration | None = None, *, shared: bool = False
    ) -> Lock:
        """Return a cluster-wide lock; see `zlayer_native.Cluster.lock`.

        `with cluster.lock("migrate", ttl=30, wait=5) as lock: …  # lock.fence, lock.lost`
        """
        return self._new_lock(name, ttl, wait, shared_mode(shared))

    def semaphore(
        self, name: str, permits: int, ttl: Duration = 30, wait: Duration | None = None
    ) -> Lock:
        """Return a lock for up to `permits` holders; see `zlayer_native.Cluster.semaphore`."""
        return self._new_lock(name, ttl, wait, semaphore_mode(permits))

    def once(self, name: str, *, every: Duration, at: datetime | float | None = None) -> bool:
        """Return True for one caller in each period; see `zlayer_native.Cluster.once`."""
        return run_on(self.values, win_period, name, every, at)

    def work_queue(self, name: str, *, attempts: int = 5) -> WorkQueue:
        """Return a durable queue of work; see `zlayer_native.Cluster.work_queue`."""
        return WorkQueue(self.values, StoredQueue(name, attempts))

    def lock_holder(self, name: str) -> LockHolder | None:
        """Return who holds a lock, or None if it is free. Does not join the lock's queue."""
        return self._loop.run(self._grantor.lock_holder(name))

    def election_leader(self, name: str) -> LockHolder | None:
        """Return who leads an election, or None if nobody does. Does not campaign."""
        return self.lock_holder(election.election_lock(name))

    def elect(self, name: str, ttl: Duration = 15) -> ClosableIterator[Leadership]:
        """Campaign, and yield a term of leadership each time that this process is elected.

        `for term in cluster.elect("reports"): while not term.lost.is_set(): …  # term.fence`

        Only one process is the leader at a time. It resigns when the loop advances or exits, and
        the writes of the loop's body are refused once the term is lost. To stop the campaign from
        another thread, call `close` on the iterator.
        """
        return _Campaign(cast("election.Campaign", self._grantor.elect(name, ttl)), self._loop)

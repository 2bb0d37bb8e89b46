"""The methods for locks and what is built on them, without asyncio."""

from collections.abc import AsyncIterator
from typing import Protocol, cast
lazy from datetime import datetime

from zlayer_native.library.blocking.elections import Campaign, Leadership
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.library.blocking.locks import Lock
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.blocking.value_calls import run_on
from zlayer_native.library.blocking.values import KV
from zlayer_native.library.locks import election
from zlayer_native.library.locks.acquisitions import Acquisitions, semaphore_mode, shared_mode
from zlayer_native.model.coordination import Coordination
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.system.process_bound import ProcessBound
lazy from zlayer_native.library.blocking.work_queue import WorkQueue
lazy from zlayer_native.library.recipes.once import win_period
lazy from zlayer_native.library.recipes.stored_queue import StoredQueue
lazy from zlayer_native.model.generated.coordination import LockMode


class Grantor(Protocol):
    """A source of locks: a cluster, or a worker's or client's access to one."""

    def _coordination(self) -> Coordination: ...
    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[election.Leadership]: ...  # noqa: D102
    async def lock_holder(self, name: str) -> LockHolder | None: ...  # noqa: D102


class Coordinator(ProcessBound):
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
        return Campaign(cast("election.Campaign", self._grantor.elect(name, ttl)), self._loop)

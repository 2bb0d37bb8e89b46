"""The methods that clusters, workers and clients have for locks and what is built on them."""

lazy from datetime import datetime

from zlayer_native.library.locks.acquisitions import Acquisitions, semaphore_mode, shared_mode
from zlayer_native.library.locks.lock import Lock
from zlayer_native.library.values.kv import KV
from zlayer_native.model.coordination import Coordination
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.system.process_bound import ProcessBound
lazy from zlayer_native.library.recipes.once import win_period
lazy from zlayer_native.library.recipes.stored_queue import StoredQueue
lazy from zlayer_native.library.recipes.work_queue import WorkQueue
lazy from zlayer_native.model.generated.coordination import LockMode


class Coordinator(ProcessBound):
    """Base of the classes that have locks, semaphores, `once` and work queues, for asyncio."""

    values: KV

    def _coordination(self) -> Coordination:
        """Return the core that holds this object's locks."""
        raise NotImplementedError

    def _new_lock(
        self, name: str, ttl: Duration, wait: Duration | None, mode: LockMode | None
    ) -> Lock:
        lock = Lock(Acquisitions(self._coordination(), name, ttl, wait, mode))
        return lock._reopening_with(self, lambda: self._new_lock(name, ttl, wait, mode))

    def lock(
        self, name: str, ttl: Duration = 30, wait: Duration | None = None, *, shared: bool = False
    ) -> Lock:
        """Return a cluster-wide lock. If the lock is lost, the block that holds it is cancelled.

        `async with cluster.lock("migrate", ttl=30, wait=5) as lock: …  # lock.fence`

        The block's writes of values are refused once the lock is lost. Waiters acquire the lock in
        first-come, first-served order. A worker or client needs the grant `lock:NAME`.

        Args:
            name: name of the lock; text without control characters, 1 to 256 bytes in UTF-8.
            ttl: how long the lock stays held if this process dies; seconds, or text such as `30s`;
                from 1 s to 1 h.
            wait: how long to wait for the lock, in the same format as `ttl`; None waits
                indefinitely.
            shared: hold the lock together with other shared holders, as a reader. A holder without
                `shared` excludes all others.
        """
        return self._new_lock(name, ttl, wait, shared_mode(shared))

    def semaphore(
        self, name: str, permits: int, ttl: Duration = 30, wait: Duration | None = None
    ) -> Lock:
        """Return a lock that up to `permits` threads or tasks hold at a time, in all processes.

        `async with cluster.semaphore("db", 5): …`

        Args:
            name: as for `lock`, whose names and grants it shares.
            permits: from 1 to 10,000. If callers disagree, each holder's own number is kept to.
            ttl: as for `lock`.
            wait: as for `lock`.
        """
        return self._new_lock(name, ttl, wait, semaphore_mode(permits))

    async def once(self, name: str, *, every: Duration, at: datetime | float | None = None) -> bool:
        """Return True for one caller in each period, and False for all others.

        `if await cluster.once("report", every="1h"): …`

        This is at most once: if the winner crashes, no other caller gets that period.

        Args:
            name: 1 to 200 bytes of text. A worker or client needs the grant `kv:rw:NAME/`.
            every: length of the periods, which are aligned to the Unix epoch.
            at: the time that selects the period, such as the planned time of a scheduler's run: a
                `datetime` with a time zone, or Unix seconds. By default, the cluster's time.

        Raises:
            NoLeader: there is no leader; this caller has not won the period.
            OutcomeUnknown: this caller may have won the period, which then has no run.
        """
        return await win_period(self.values, name, every, at)

    def work_queue(self, name: str, *, attempts: int = 5) -> WorkQueue:
        """Return a durable queue of work. Its first item creates it.

        `await cluster.work_queue("mail").put(b"…")`

        Args:
            name: 1 to 200 bytes of text. A worker or client needs the grant `kv:rw:NAME/`.
            attempts: set an item aside if a claim through this object fails, and the item has been
                claimed this often; from 1 to 1,000.
        """
        return WorkQueue(self.values, StoredQueue(name, attempts))

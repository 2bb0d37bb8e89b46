"""The cluster API of a `Worker`: locks, elections, values and nodes."""

import asyncio
import contextlib
import weakref
from abc import ABC, abstractmethod
lazy from datetime import datetime

from zlayer_native.errors import ZLayerError
from zlayer_native.library import blocking
from zlayer_native.library.access import ClusterAccess
from zlayer_native.library.blocking.access import LazyAccess
from zlayer_native.library.discovery.endpoints import Endpoint
from zlayer_native.library.discovery.events import EventsCompacted, NodeEvent
from zlayer_native.library.discovery.service_watch import ServiceState
from zlayer_native.library.locks.acquisitions import semaphore_mode, shared_mode
from zlayer_native.library.replicated.opener import WorkerObject
from zlayer_native.library.values.kv import IfHeld
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.model.views.nodes import Node
from zlayer_native.node.worker.worker_lock import WorkerLock
from zlayer_native.system.process_bound import ProcessBound
lazy from zlayer_native.library.replicated.model import Replicated


class WorkerCoordination(ProcessBound, ABC):
    """Base of `Worker` that calls the cluster over the connection of its heartbeats.

    The methods are blocking and thread-safe; `client` returns their asynchronous versions.
    """

    def __init__(self) -> None:
        self._forget_access()

    def _forget_access(self) -> None:
        """Reset the cached access objects; a forked child can't use its parent's."""
        self._blocking_access = LazyAccess(self._new_access)
        self._clients: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, ClusterAccess] = (
            weakref.WeakKeyDictionary()
        )

    @abstractmethod
    def _new_access(self) -> ClusterAccess:
        """Create a `ClusterAccess` for the running event loop.

        Raises:
            ZLayerError: the worker does not run.
        """

    def client(self) -> ClusterAccess:
        """Return locks, elections, values and nodes for coroutines on the running loop.

        `await worker.client().values.get("conf/a")`

        Raises:
            ZLayerError: the worker is not running, or there is no running event loop.
        """
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            raise ZLayerError(
                "`client()` is for coroutines and needs a running event loop; in synchronous code,"
                " use the worker directly, as in `worker.lock(...)` or `worker.values`"
            ) from None
        if loop not in self._clients:
            # Drop the entries of closed loops. Each references its loop, so every `asyncio.run`
            # would leak one.
            for ended in [known for known in list(self._clients) if known.is_closed()]:
                if (old := self._clients.pop(ended, None)) is not None:
                    old.end()
            self._clients[loop] = self._new_access()
        return self._clients[loop]

    def in_threads(self) -> blocking.ClusterAccess:
        """Return the blocking counterpart of `client`; raises as `client`."""
        return self._blocking_access.get()

    def lock(
        self, name: str, ttl: Duration = 30, wait: Duration | None = None, *, shared: bool = False
    ) -> WorkerLock:
        """Return a cluster-wide lock.

        `with worker.lock("demo/a", ttl=10, wait=5) as lock: …  # lock.fence, lock.lost`

        In a coroutine, use `async with`; losing the lock then cancels the block.
        The arguments are those of `ClusterAccess.lock`.
        """
        return WorkerLock(self.in_threads, self.client, name, ttl, wait, shared_mode(shared))

    def semaphore(
        self, name: str, permits: int, ttl: Duration = 30, wait: Duration | None = None
    ) -> WorkerLock:
        """Return a lock for up to `permits` holders; see `lock` and `ClusterAccess.semaphore`."""
        return WorkerLock(self.in_threads, self.client, name, ttl, wait, semaphore_mode(permits))

    def once(self, name: str, *, every: Duration, at: datetime | float | None = None) -> bool:
        """Return True for one caller in each period; see `ClusterAccess.once`."""
        return self.in_threads().once(name, every=every, at=at)

    def work_queue(self, name: str, *, attempts: int = 5) -> blocking.WorkQueue:
        """Return a durable queue of work; see `ClusterAccess.work_queue`."""
        return self.in_threads().work_queue(name, attempts=attempts)

    def elect(
        self, name: str, ttl: Duration = 15
    ) -> blocking.ClosableIterator[blocking.Leadership]:
        """Campaign, and yield a term of leadership each time that this process is elected.

        `for term in worker.elect("reports"): while not term.lost.is_set(): …  # term.fence`
        """
        return self.in_threads().elect(name, ttl)

    def lock_holder(self, name: str) -> LockHolder | None:
        """Return who holds a lock, or None if it is free. Does not join the lock's queue."""
        return self.in_threads().lock_holder(name)

    def election_leader(self, name: str) -> LockHolder | None:
        """Return who leads an election, or None if nobody does. Does not campaign."""
        return self.in_threads().election_leader(name)

    @property
    def values(self) -> blocking.KV:
        """The replicated key-value store."""
        return self.in_threads().values

    def replicated[Model: Replicated](
        self,
        name: str,
        kind: type[Model],
        *,
        timeout: Duration | None = None,
        if_held: IfHeld = None,
    ) -> WorkerObject[Model]:
        """Open a replicated object, by `with` or `async with`; see `ClusterAccess.replicated`."""
        return WorkerObject(
            lambda: self.in_threads().replicated(name, kind, timeout=timeout, if_held=if_held),
            lambda: self.client().replicated(name, kind, timeout=timeout, if_held=if_held),
        )

    def nodes(self, selector: str = "", *, stale: bool = False) -> list[Node]:
        """Return the nodes, sorted by id; see `ClusterAccess.nodes`."""
        return self.in_threads().nodes(selector, stale=stale)

    def watch_nodes(
        self, selector: str = ""
    ) -> tuple[list[Node], blocking.ClosableIterator[NodeEvent | EventsCompacted]]:
        """Return the nodes and a stream of their events; see `ClusterAccess.watch_nodes`."""
        return self.in_threads().watch_nodes(selector)

    def watch_services(self, *names: str) -> blocking.ClosableIterator[ServiceState]:
        """Yield the current state of each service, then every change; see `ClusterAccess`."""
        return self.in_threads().watch_services(*names)

    def endpoints(self, name: str, port: str | None = None) -> tuple[Endpoint, ...]:
        """Return the current endpoints of a service; `str()` of each is `host:port`."""
        return self.in_threads().endpoints(name, port)

    def watch_endpoints(
        self, name: str, port: str | None = None
    ) -> blocking.ClosableIterator[tuple[Endpoint, ...]]:
        """Yield the current endpoints of a service, and again whenever they change."""
        return self.in_threads().watch_endpoints(name, port)

    def _end_access(self) -> None:
        """Fail all calls that are still waiting for the cluster."""
        self._blocking_access.end()
        for loop, client in list(self._clients.items()):
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                loop.call_soon_threadsafe(client.end)
        self._clients.clear()

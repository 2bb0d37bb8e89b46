"""The cluster API of a `Worker`: locks, elections, values and nodes."""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any, TypeVar

from zlayer_native import blocking
from zlayer_native.blocking.access import LazyAccess
from zlayer_native.client.coordination.lock import Duration, Lock
from zlayer_native.client.library.endpoints import Endpoint
from zlayer_native.client.library.events import EventsCompacted, NodeEvent
from zlayer_native.client.library.service_watch import ServiceState
from zlayer_native.client.replicated.opener import WorkerObject
from zlayer_native.errors import LockNotHeld, ZLayerError
from zlayer_native.model.generated.coordination import HeldLock
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.model.views.nodes import Node
from zlayer_native.node.cluster.access import ClusterAccess
from zlayer_native.system.process_bound import ProcessBound

if TYPE_CHECKING:
    from zlayer_native.client.replicated.model import Replicated

_Model = TypeVar("_Model", bound="Replicated")


class WorkerLock(ProcessBound):
    """A lock of a worker, for `with`, or for `async with` in a coroutine."""

    def __init__(
        self, worker: WorkerCoordination, name: str, ttl: Duration, wait: Duration | None
    ) -> None:
        self._worker = worker
        self._arguments = (name, ttl, wait)
        self._blocking: blocking.Lock | None = None
        self._lock: Lock | None = None

    def _describe(self) -> str:
        lock = self._blocking or self._lock
        return f"{self._arguments[0]!r} not held" if lock is None else lock._describe()

    @property
    def held(self) -> HeldLock:
        """The cluster's record of the lock, so that this object works as `if_held` too."""
        return self._used_lock().held

    @property
    def _cluster_id(self) -> str:
        return self._used_lock()._cluster_id

    def _used_lock(self) -> blocking.Lock | Lock:
        if (lock := self._blocking or self._lock) is None:
            raise LockNotHeld(f"lock {self._arguments[0]} is not held")
        return lock

    def __enter__(self) -> blocking.Lock:
        """Acquire the lock, blocking the caller. Raises as `Lock.__aenter__`."""
        if self._blocking is None:  # Reuse one object, so that nested use is detected.
            self._blocking = self._worker.in_threads().lock(*self._arguments)
        return self._blocking.__enter__()

    def __exit__(self, *outcome: Any) -> None:
        """Release the lock.

        Raises:
            LockLost: the lock was lost while it was held.
        """
        if self._blocking is not None:
            self._blocking.__exit__(*outcome)

    async def __aenter__(self) -> Lock:
        """Acquire the lock; its loss cancels the body. Raises as `Lock.__aenter__`."""
        if self._lock is None:
            self._lock = self._worker.client().lock(*self._arguments)
        return await self._lock.__aenter__()

    async def __aexit__(self, *outcome: Any) -> None:
        """Release the lock; raises as `Lock.__aexit__`."""
        if self._lock is not None:
            await self._lock.__aexit__(*outcome)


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

    def lock(self, name: str, ttl: Duration = 30, wait: Duration | None = None) -> WorkerLock:
        """Return a cluster-wide lock.

        `with worker.lock("demo/a", ttl=10, wait=5) as lock: …  # lock.fence, lock.lost`

        In a coroutine, use `async with`; losing the lock then cancels the block.

        Args:
            name: name of the lock; 1..256 bytes of printable ASCII.
            ttl: how long the lock stays held if this process dies; seconds, or text such as `30s`.
            wait: how long to wait for the lock, in the same format as `ttl`; None waits
                indefinitely.
        """
        return WorkerLock(self, name, ttl, wait)

    def elect(self, name: str, ttl: Duration = 15) -> blocking.ClosableIterator[blocking.Lock]:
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

    def replicated(self, name: str, kind: type[_Model]) -> WorkerObject[_Model]:
        """Open a replicated object, by `with` or `async with`; see `ClusterAccess.replicated`."""
        return WorkerObject(
            lambda: self.in_threads().replicated(name, kind),
            lambda: self.client().replicated(name, kind),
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

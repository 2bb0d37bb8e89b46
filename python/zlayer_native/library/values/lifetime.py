"""Lifetimes that values can be bound to, so that they are deleted when a process is gone."""

import asyncio
import contextvars
from collections.abc import Callable
from typing import Protocol
lazy import secrets

from zlayer_native.errors import NoLeader
from zlayer_native.library.locks.acquisitions import Acquisitions
from zlayer_native.library.locks.lock import Lock
from zlayer_native.library.values.bound_values import BoundValues, Lease
from zlayer_native.model.coordination import Coordination
from zlayer_native.system.supervision import spawn

#: TTL of the lock that represents a process; long enough for several elections.
_TTL_SECS = 15.0


class Lifetime(Protocol):
    """A lease or lock that ends when this process is gone."""

    bound_values: BoundValues

    async def lease(self, timeout: float | None = None) -> Lease:
        """Return what to bind values to; `timeout` limits the request for it, in seconds.

        Raises:
            NoLeader: no server leads.
        """


class NodeLifetime:
    """The lease of this process's node. Any thread and event loop may use it.

    Args:
        node_id: id of the node.
        lapses: returns how often the lease has run out; None while it has.
    """

    def __init__(self, node_id: int, lapses: Callable[[], int | None] = lambda: 0) -> None:
        self.bound_values = BoundValues()
        self._node_id = node_id
        self._lapses = lapses
        self._lease: Lease | None = None

    async def lease(self, timeout: float | None = None) -> Lease:
        """Return the node's lease; see `Lifetime.lease`."""
        if self._lease is None or self._lease.has_lapsed():
            lapses = self._lapses()
            self._lease = Lease(
                {"node": self._node_id}, lambda: lapses is None or self._lapses() != lapses
            )
        return self._lease


class LockLifetime:
    """A private lock that serves as the lifetime of a process without a node's lease.

    Args:
        core: the core that holds it.
        node_id: id of this server or client, or of a replica's node.
        fence: of the replica that this process belongs to, if it uses that identity.
    """

    def __init__(self, core: Coordination, node_id: int, fence: int | None = None) -> None:
        self.bound_values = BoundValues()
        self._core = core
        # A client needs no grant for a lock with its own id.
        self._prefix = f"session/{node_id}/" if fence is None else f"session/{node_id}-{fence}/"
        self._lease: Lease | None = None
        self._keeper: asyncio.Task[None] | None = None
        self._acquiring = asyncio.Lock()

    async def lease(self, timeout: float | None = None) -> Lease:
        """Return a lock that is held; see `Lifetime.lease`."""
        try:
            async with asyncio.timeout(timeout):
                await self._acquiring.acquire()
        except TimeoutError:
            raise NoLeader(f"no leader has answered within {timeout:g} s") from None
        try:
            if self._lease is None or self._lease.has_lapsed():
                name = self._prefix + secrets.token_hex(8)
                core = self._core if timeout is None else self._core.with_timeout(timeout)
                lock = Lock(Acquisitions(core, name, _TTL_SECS, wait=0))
                await lock._acquire_unfenced()
                self._lease = Lease({"lock": lock.held}, lambda: lock.is_lost)
            if self._keeper is None:
                keeping = self.bound_values.keep(self._core, self.lease)
                self._keeper = contextvars.Context().run(spawn, keeping, "bound values")
            return self._lease
        finally:
            self._acquiring.release()

    def close(self) -> None:
        """Stop writing bound values again, before the locks are released."""
        self.bound_values.clear()
        if self._keeper is not None:
            self._keeper.cancel()

"""Lifetimes that values can be bound to, so that they are deleted when a process is gone."""

from __future__ import annotations

import asyncio
import secrets
from typing import Protocol

from zlayer_native.client.coordination.lock import Lock
from zlayer_native.model.coordination import Coordination
from zlayer_native.model.generated.coordination import Binding

#: TTL of the lock that represents a process; long enough for several elections.
_TTL_SECS = 15.0


class Lifetime(Protocol):
    """A lease or lock that ends when this process is gone."""

    async def binding(self) -> Binding:
        """Return what to bind values to.

        Raises:
            NoLeader: no server leads.
        """


class NodeLifetime:
    """The lease of this process's node."""

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id

    async def binding(self) -> Binding:
        """Return the node's lease; see `Lifetime.binding`."""
        return {"node": self._node_id}


class LockLifetime:
    """A private lock that serves as the lifetime of a process without a node's lease.

    Args:
        core: the core that holds it.
        node_id: id of this server or client, or of a replica's node.
        fence: of the replica that this process belongs to, if it uses that identity.
    """

    def __init__(self, core: Coordination, node_id: int, fence: int | None = None) -> None:
        self._core = core
        # A client needs no grant for a lock with its own id.
        self._prefix = f"session/{node_id}/" if fence is None else f"session/{node_id}-{fence}/"
        self._lock: Lock | None = None
        self._acquiring = asyncio.Lock()

    async def binding(self) -> Binding:
        """Return a lock that is held; see `Lifetime.binding`."""
        async with self._acquiring:
            if self._lock is None or self._lock.is_lost:
                name = self._prefix + secrets.token_hex(8)
                lock = Lock(self._core, name, ttl=_TTL_SECS, wait=0)
                await lock.acquire()
                self._lock = lock
            return {"lock": self._lock.held}

"""The life of this process in the cluster, which values can be bound to."""

from __future__ import annotations

import asyncio
import secrets
from typing import Protocol

from zlayer_native.client.coordination.lock import Lock
from zlayer_native.model.coordination import Coordination
from zlayer_native.model.generated.coordination import Binding

#: Seconds after which the cluster takes a silent process for gone. Chosen: some elections.
_TTL_SECS = 15.0


class Lifetime(Protocol):
    """What ends when a process is gone."""

    async def binding(self) -> Binding:
        """Return what to bind values to.

        Raises:
            NoLeader: no server leads.
        """


class NodeLifetime:
    """The lease of the node that this process is."""

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id

    async def binding(self) -> Binding:
        """Return the node's lease; see `Lifetime.binding`."""
        return {"node": self._node_id}


class LockLifetime:
    """A lock that only this process holds, for one that has no lease as a node.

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

"""Implementation of `Cluster` over a core in this process, for the modes that have a log."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable
from typing import Any

from zlayer_native._bridge.server import Server
from zlayer_native.api.operations.local_backend import LocalBackend
from zlayer_native.client.coordination.election import Leadership, campaign
from zlayer_native.client.coordination.kv import KV
from zlayer_native.client.coordination.lifetime import LockLifetime
from zlayer_native.client.coordination.lock import Duration, Lock
from zlayer_native.errors import NoLeader
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.model.views.nodes import LeaderInfo
from zlayer_native.node.cluster.base import Cluster
from zlayer_native.node.identity.authority import Authority
from zlayer_native.node.identity.server_certificates import ServerCertificates
from zlayer_native.system.time_limits import time_limit

#: Seconds between read attempts while there is no leader.
_RETRY_SECS = 0.02


def _do_nothing() -> None:
    return


class CoreCluster(Cluster):
    """A running server of a cluster.

    Attributes:
        core: the running core.
        authority: the cluster's CA and token signer.
        certificates: the certificates of this server's ports.
    """

    def __init__(
        self,
        mode: str,
        node_id: int,
        core: Server,
        parts: contextlib.AsyncExitStack,
        authority: Authority,
        certificates: ServerCertificates,
        *,
        extra_metrics: Callable[[], dict[str, float]] = dict,
        keep_replicas: Callable[[], None] = _do_nothing,
    ) -> None:
        """Wrap a running core.

        Args:
            mode: name of the mode.
            node_id: id of this server.
            core: the running core.
            parts: stops everything that runs, the core last.
            authority: the cluster's CA and token signer.
            certificates: the certificates of this server's ports.
            extra_metrics: returns counters and gauges to add to the core's, in the same form.
            keep_replicas: call it before `close` to keep this node's replicas running afterwards.
        """
        self.mode = mode
        self.node_id = node_id
        self.core = core
        self.authority = authority
        self.certificates = certificates
        self._use(LocalBackend(core, authority.secret_key), KV(core, LockLifetime(core, node_id)))
        self.extra_metrics = extra_metrics
        self.keep_replicas = keep_replicas
        self._parts = parts

    def _describe(self) -> str:
        return f"{self.mode} {self.node_id} {self.core.state}"

    def is_leader(self) -> bool:
        """Whether this process leads now; see `Cluster.is_leader`."""
        self.core.check_open()
        return bool(self.core.metrics()["raft_leads"])

    def leader(self) -> LeaderInfo | None:
        """Return the leader; see `Cluster.leader`."""
        self.core.check_open()
        status = json.loads(self.core.status())
        leader = status["leader"]
        if leader is None:
            return None
        api_addrs = {item["id"]: item["api_addr"] for item in self.core.members()["items"]}
        return LeaderInfo(leader, api_addrs.get(leader, ""), status["term"])

    async def wait_ready(self, timeout: float | None = None) -> None:
        """Wait for a leader; see `Cluster.wait_ready`."""
        try:
            async with time_limit(timeout):
                while True:
                    with contextlib.suppress(NoLeader):
                        await self.core.read_barrier()
                        return
                    await asyncio.sleep(_RETRY_SECS)
        except TimeoutError:
            raise NoLeader(f"no leader after {timeout:g} s; {self._missing_servers()}") from None

    def _missing_servers(self) -> str:
        status: dict[str, Any] = json.loads(self.core.status())
        others = status["peers"]
        if not others:
            return "this server belongs to no cluster yet"
        descriptions = (
            f"{other['id']} at {other['raft_addr']}"
            + (f" ({other['refused']})" if other["refused"] else "")
            for other in others
        )
        return f"this server needs a majority with: {', '.join(descriptions)}"

    def lock(self, name: str, ttl: Duration = 30, wait: Duration | None = None) -> Lock:
        """Return a lock; see `Cluster.lock`."""
        return Lock(self.core, name, ttl=ttl, wait=wait)

    async def lock_holder(self, name: str) -> LockHolder | None:
        """Return who holds a lock; see `Cluster.lock_holder`."""
        return await self.core.lock_holder(name)

    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[Leadership]:
        """Campaign; see `Cluster.elect`."""
        return campaign(self.core, name, ttl)

    async def close(self) -> None:
        """Shut down gracefully; see `Cluster.close`."""
        await self._parts.aclose()

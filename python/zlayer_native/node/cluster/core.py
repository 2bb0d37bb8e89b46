"""Implementation of `Cluster` over a core in this process, for the modes that have a log."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from typing import Any

from zlayer_native.api.operations.local_backend import LocalBackend
from zlayer_native.client.coordination.election import Leadership, campaign
from zlayer_native.client.coordination.kv import KV
from zlayer_native.client.coordination.lifetime import LockLifetime
from zlayer_native.client.coordination.lock import Duration, Lock
from zlayer_native.client.remote.backend import RemoteBackend
from zlayer_native.errors import NoLeader, NotSupported
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.model.views.nodes import LeaderInfo
from zlayer_native.node.cluster.base import Cluster
from zlayer_native.node.serving.membership_watch import non_member_advice
from zlayer_native.node.serving.operated_server import OperatedServer
from zlayer_native.system.time_limits import time_limit

#: Seconds between read attempts while there is no leader.
_RETRY_SECS = 0.02


class CoreCluster(Cluster):
    """A running server of a cluster.

    Attributes:
        core: the running core.
        authority: the cluster's CA and token signer.
    """

    def __init__(self, operated: OperatedServer, administration: RemoteBackend) -> None:
        server = operated.server
        self.mode = server.mode
        self.node_id = server.node_id
        self.core = core = server.core
        self.authority = server.authority
        self._operated = operated
        values = KV(core, LockLifetime(core, server.node_id))
        self._use(LocalBackend(core, server.authority.secret_key), values)
        self._administer(administration)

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
            return non_member_advice(self.node_id, self._operated.raft_addr, in_python=True)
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

    async def ui_link(self, *, read_only: bool = False, ttl: Duration = "12h") -> str:
        """Return a link to the dashboard; see `Cluster.ui_link`."""
        if self._operated.served is None:
            raise NotSupported(
                "this server has no dashboard: open it with `Cluster.open(…, serve_api=True)`"
            )
        return await super().ui_link(read_only=read_only, ttl=ttl)

    async def close(self) -> None:
        """Shut down gracefully; see `Cluster.close`."""
        try:
            await self.core.close_locks()
        finally:
            await self._operated.stop()

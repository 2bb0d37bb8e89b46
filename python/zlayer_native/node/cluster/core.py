"""The `Cluster` of a process that has served its data folder from the start."""

import json
from functools import cached_property
from typing import Any

from zlayer_native._bridge.server import Server
from zlayer_native.node.cluster.running import RunningCluster, stop_abandoned_replicas
from zlayer_native.node.serving.operated_server import OperatedServer
lazy from zlayer_native.api.operations.local_backend import LocalBackend
lazy from zlayer_native.client.connection.cluster_backend import ClusterBackend
lazy from zlayer_native.client.remote.remote_backend import RemoteBackend
lazy from zlayer_native.identity.authority import Authority
lazy from zlayer_native.model.views.nodes import LeaderInfo
lazy from zlayer_native.node.serving.in_process import InProcessBackend
lazy from zlayer_native.node.serving.membership_watch import non_member_advice


class CoreCluster(RunningCluster):
    """A running server of a cluster, whose calls go straight to its core.

    Attributes:
        core: the running core.
    """

    core: Server

    def __init__(self, operated: OperatedServer, timeout: float | None = None) -> None:
        server = operated.server
        self.mode = server.mode
        self.node_id = server.node_id
        self.core = core = server.core
        self._operated = operated
        self.values = self._call_through(core, timeout)

    @property
    def authority(self) -> Authority:
        """The cluster's CA and token signer."""
        return self._operated.server.authority

    @cached_property
    def _backend(self) -> ClusterBackend:  # type: ignore[override]  # it can be set
        return LocalBackend(self.core, self.authority.secret_key, self._operated.server.need_node)

    @cached_property
    def _remote(self) -> RemoteBackend:  # type: ignore[override]  # it can be set
        return InProcessBackend(self._operated)

    def is_leader(self) -> bool:
        """Whether this server leads now; see `Cluster.is_leader`."""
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

    async def _read_barrier(self) -> None:
        await self.core.read_barrier()

    def _describe_missing_servers(self) -> str:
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

    def _serves_api(self) -> bool:
        return self._operated.served is not None

    async def _stop(self) -> None:
        await self._operated.stop()
        if self._operated.has_kept_replicas:
            await stop_abandoned_replicas(self._operated.folder.path)

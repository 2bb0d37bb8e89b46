"""The administrative methods that `Cluster` and `connect` share. They are requests of the API."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass

from zlayer_native._public import public
from zlayer_native.client.admin import pruning
from zlayer_native.client.admin.clocks import read_clocks
from zlayer_native.client.admin.sign_in import dashboard_link
from zlayer_native.client.coordination.lock import Duration, seconds
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import list_nodes
from zlayer_native.client.library.connection import Connection
from zlayer_native.client.remote.api_tokens import ClusterApiTokens
from zlayer_native.client.remote.backend import RemoteBackend
from zlayer_native.client.remote.ca import ClusterCa
from zlayer_native.client.remote.clients import ClusterClients
from zlayer_native.client.remote.group import Group, from_document, whole_seconds
from zlayer_native.client.remote.projects import ClusterProjects
from zlayer_native.client.remote.raft import ClusterRaft
from zlayer_native.client.remote.routes import ClusterRoutes
from zlayer_native.client.remote.tokens import ClusterTokens
from zlayer_native.errors import NodeNotFound
from zlayer_native.model.views.nodes import Node
from zlayer_native.system.log import get_logger

_log = get_logger("zlayer_native.cluster.nodes")


@public
@dataclass(frozen=True)
class ServerClock:
    """A server's wall clock, compared with the time on which a majority of the servers agree.

    Attributes:
        id: id of the server.
        state: `right`, `wrong` if it is off by more than 5 seconds, or `unknown`.
        skew_ms: how far it is ahead; None if it has not been measured.
        wall_ms: its time, in Unix milliseconds; None likewise.
    """

    id: int
    state: str
    skew_ms: int | None
    wall_ms: int | None


class Administration(Connection):
    """A `Connection` that can also administer its cluster."""

    projects: ClusterProjects
    api_tokens: ClusterApiTokens
    tokens: ClusterTokens
    clients: ClusterClients
    raft: ClusterRaft
    ca: ClusterCa
    routes: ClusterRoutes

    def _administer(self, remote: RemoteBackend) -> None:
        self._remote = remote
        self._request = Group(remote)._request
        self.projects = ClusterProjects(remote)
        self.api_tokens = ClusterApiTokens(remote)
        self.tokens = ClusterTokens(remote)
        self.clients = ClusterClients(remote)
        self.raft = ClusterRaft(remote)
        self.ca = ClusterCa(remote)
        self.routes = ClusterRoutes(remote)

    async def remove_node(self, node_id: int | str, *, force: bool = False) -> None:
        """Remove a node permanently. Its machine can join again only as a new node.

        Its replicas start elsewhere at once, so make sure that an unreachable machine is off.

        Args:
            node_id: id or unique name of the node.
            force: also remove a connected node that runs a singleton, or one with named volumes,
                whose slots then wait for their data.

        Raises:
            NodeNotFound: there is no such node.
            Refused: it needs `force`.
        """
        # Also look up an id: the same route removes clients, which this method must not do.
        node = await self._remote.find_node(str(node_id))
        await self._request(Api.nodes_remove, node, force=force)

    async def prune_nodes(
        self, older_than: Duration, selector: str = "", *, dry_run: bool = False
    ) -> list[Node]:
        """Remove the workers that have been `Left` or `Unreachable` for long; return them.

        Workers with named volumes, those that have not reported since a restore, and unreachable
        ones that still have replicas, are kept. A warning is logged for each.

        Args:
            older_than: seconds, or text such as `30d`.
            selector: only nodes with these labels.
            dry_run: remove nothing.
        """
        age_secs = seconds(older_than, "older_than")
        gone = await self._request(list_nodes, selector=selector, states=pruning.GONE, fresh=True)
        prunable = await self._request(pruning.prunable, gone["items"], age_secs)
        for node in prunable.with_replicas:
            _log.warning("a node was not pruned: replicas may still run there", node=node["id"])
        for node, volumes in prunable.with_volumes:
            _log.warning("a node was not pruned: it has volumes", node=node["id"], volumes=volumes)
        for node in prunable.unreported:
            _log.warning("a node was not pruned: no report since the restore", node=node["id"])
        if dry_run:
            return [*map(Node.of, prunable.removable)]
        removed = []
        for node in prunable.removable:
            with contextlib.suppress(NodeNotFound):
                if not await self._request(pruning.state_if_changed, node):
                    await self._request(Api.nodes_remove, node["id"])
                    removed.append(Node.of(node))
        return removed

    async def grant(self, node_id: int | str, *grants: str) -> None:
        """Give a worker or a client additional permissions, such as `lock:jobs/`."""
        identity = await self._id_of(node_id, True)
        await self._remote.send(Api.nodes_grant, int(identity), {"add": [*grants]})

    async def ungrant(self, node_id: int | str, *grants: str) -> None:
        """Revoke permissions of a worker or a client, and end the access that they allowed."""
        identity = await self._id_of(node_id, True)
        await self._remote.send(Api.nodes_grant, int(identity), {"remove": [*grants]})

    async def clock(self) -> Sequence[ServerClock]:
        """Return each server's wall clock, and its offset from the cluster's time."""
        return [
            from_document(ServerClock, server)
            for server in (await self._request(read_clocks))["servers"]
        ]

    async def set_log_level(self, level: str) -> None:
        """Change the log level of the server that answers, such as to `info,zlayer_raft=debug`."""
        await self._request(Api.log_level_put, {"level": level})

    async def ui_link(self, *, read_only: bool = False, ttl: Duration = "12h") -> str:
        """Return a link that signs a browser in to the dashboard, once and within five minutes.

        Args:
            read_only: without the right to change anything.
            ttl: how long the browser stays signed in; at most 30 days.

        Raises:
            NotSupported: this is a `Cluster` that was opened without `serve_api`.
        """
        ttl_secs = whole_seconds(ttl, "ttl")
        return (await self._remote.send(dashboard_link, ttl_secs, read_only=read_only))["url"]

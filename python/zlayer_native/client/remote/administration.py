"""The administrative methods that `Cluster` and `connect` share. They are requests of the API."""

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from zlayer_native._public import public
from zlayer_native.client.connection.connection import Connection
from zlayer_native.errors import NodeNotFound
from zlayer_native.model.scalars.arguments import Duration, seconds
from zlayer_native.system.log import get_logger
lazy from zlayer_native.client.admin import pruning
lazy from zlayer_native.client.admin.clocks import read_clocks
lazy from zlayer_native.client.admin.sign_in import dashboard_link
lazy from zlayer_native.client.http.client import Api
lazy from zlayer_native.client.http.node_lookup import list_nodes
lazy from zlayer_native.client.remote.api_tokens import ClusterApiTokens
lazy from zlayer_native.client.remote.ca import ClusterCa
lazy from zlayer_native.client.remote.clients import ClusterClients
lazy from zlayer_native.client.remote.group import Group, from_document, whole_seconds
lazy from zlayer_native.client.remote.projects import ClusterProjects
lazy from zlayer_native.client.remote.raft import ClusterRaft
lazy from zlayer_native.client.remote.remote_backend import RemoteBackend
lazy from zlayer_native.client.remote.routes import ClusterRoutes
lazy from zlayer_native.client.remote.tokens import ClusterTokens
lazy from zlayer_native.model.views.nodes import Node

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

    _remote: RemoteBackend

    @cached_property
    def projects(self) -> ClusterProjects:
        """The projects."""
        return ClusterProjects(self._remote)

    @cached_property
    def api_tokens(self) -> ClusterApiTokens:
        """The tokens of the HTTP API."""
        return ClusterApiTokens(self._remote)

    @cached_property
    def tokens(self) -> ClusterTokens:
        """The join tokens."""
        return ClusterTokens(self._remote)

    @cached_property
    def clients(self) -> ClusterClients:
        """The programs that have enrolled as clients."""
        return ClusterClients(self._remote)

    @cached_property
    def raft(self) -> ClusterRaft:
        """The servers, and backups."""
        return ClusterRaft(self._remote)

    @cached_property
    def ca(self) -> ClusterCa:
        """The CA, and certificates."""
        return ClusterCa(self._remote)

    @cached_property
    def routes(self) -> ClusterRoutes:
        """The routes of services."""
        return ClusterRoutes(self._remote)

    @property
    def _group(self) -> Group:
        return Group(self._remote)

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
        await self._group._request(Api.nodes_remove, node, force=force)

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
        gone = await self._group._request(
            list_nodes, selector=selector, states=pruning.GONE, fresh=True
        )
        prunable = await self._group._request(pruning.prunable, gone["items"], age_secs)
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
                if not await self._group._request(pruning.state_if_changed, node):
                    await self._group._request(Api.nodes_remove, node["id"])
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
            for server in (await self._group._request(read_clocks))["servers"]
        ]

    async def set_log_level(self, level: str) -> None:
        """Change the log level of the server that answers, such as to `info,zlayer_raft=debug`."""
        await self._group._request(Api.log_level_put, {"level": level})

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

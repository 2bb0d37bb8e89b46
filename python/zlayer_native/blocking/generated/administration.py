"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from collections.abc import Sequence
from functools import cached_property
from typing import Any

from zlayer_native.blocking.generated.connection import Connection
from zlayer_native.library.blocking.loop import EventLoopThread
lazy import zlayer_native.client.remote.administration as original
lazy from zlayer_native.blocking.generated.api_tokens import ClusterApiTokens
lazy from zlayer_native.blocking.generated.ca import ClusterCa
lazy from zlayer_native.blocking.generated.clients import ClusterClients
lazy from zlayer_native.blocking.generated.projects import ClusterProjects
lazy from zlayer_native.blocking.generated.raft import ClusterRaft
lazy from zlayer_native.blocking.generated.routes import ClusterRoutes
lazy from zlayer_native.blocking.generated.tokens import ClusterTokens
lazy from zlayer_native.client.remote.administration import ServerClock
lazy from zlayer_native.model.scalars.arguments import Duration
lazy from zlayer_native.model.views.nodes import Node


class Administration(Connection):
    """The calls that `Cluster` and `RemoteConnection` share."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.Administration = cluster
        self._loop = loop
        super().__init__(cluster, loop)

    def _describe(self) -> str:
        return self._inner._describe()

    @cached_property
    def projects(self) -> ClusterProjects:
        """The projects."""
        return ClusterProjects(self._inner, self._loop)

    @cached_property
    def api_tokens(self) -> ClusterApiTokens:
        """The tokens of the HTTP API."""
        return ClusterApiTokens(self._inner, self._loop)

    @cached_property
    def tokens(self) -> ClusterTokens:
        """The join tokens."""
        return ClusterTokens(self._inner, self._loop)

    @cached_property
    def clients(self) -> ClusterClients:
        """The programs that have enrolled as clients."""
        return ClusterClients(self._inner, self._loop)

    @cached_property
    def raft(self) -> ClusterRaft:
        """The servers, and backups."""
        return ClusterRaft(self._inner, self._loop)

    @cached_property
    def ca(self) -> ClusterCa:
        """The CA, and certificates."""
        return ClusterCa(self._inner, self._loop)

    @cached_property
    def routes(self) -> ClusterRoutes:
        """The routes of services."""
        return ClusterRoutes(self._inner, self._loop)

    def remove_node(self, node_id: int | str, *, force: bool = False) -> None:
        """Remove a node permanently. Its machine can join again only as a new node."""
        self._loop.run(self._inner.remove_node(node_id, force=force))

    def prune_nodes(
        self, older_than: Duration, selector: str = "", *, dry_run: bool = False
    ) -> list[Node]:
        """Remove the workers that have been `Left` or `Unreachable` for long; return them."""
        return self._loop.run(self._inner.prune_nodes(older_than, selector, dry_run=dry_run))

    def grant(self, node_id: int | str, *grants: str) -> None:
        """Give a worker or a client additional permissions, such as `lock:jobs/`."""
        self._loop.run(self._inner.grant(node_id, *grants))

    def ungrant(self, node_id: int | str, *grants: str) -> None:
        """Revoke permissions of a worker or a client, and end the access that they allowed."""
        self._loop.run(self._inner.ungrant(node_id, *grants))

    def clock(self) -> Sequence[ServerClock]:
        """Return each server's wall clock, and its offset from the cluster's time."""
        return self._loop.run(self._inner.clock())

    def set_log_level(self, level: str) -> None:
        """Change the log level of the server that answers, such as to `info,zlayer_raft=debug`."""
        self._loop.run(self._inner.set_log_level(level))

    def ui_link(self, *, read_only: bool = False, ttl: Duration = "12h") -> str:
        """Return a link that signs a browser in to the dashboard, once and within five minutes."""
        return self._loop.run(self._inner.ui_link(read_only=read_only, ttl=ttl))

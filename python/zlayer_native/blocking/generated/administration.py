"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import zlayer_native.client.remote.administration as original
from zlayer_native.blocking.generated.api_tokens import ClusterApiTokens
from zlayer_native.blocking.generated.ca import ClusterCa
from zlayer_native.blocking.generated.clients import ClusterClients
from zlayer_native.blocking.generated.connection import Connection
from zlayer_native.blocking.generated.projects import ClusterProjects
from zlayer_native.blocking.generated.raft import ClusterRaft
from zlayer_native.blocking.generated.routes import ClusterRoutes
from zlayer_native.blocking.generated.tokens import ClusterTokens
from zlayer_native.blocking.loop import EventLoopThread
from zlayer_native.client.coordination.lock import Duration
from zlayer_native.client.remote.administration import ServerClock
from zlayer_native.model.views.nodes import Node


class Administration(Connection):
    """The calls that `Cluster` and `RemoteConnection` share."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.Administration = cluster
        self._loop = loop
        super().__init__(cluster, loop)
        self.projects = ClusterProjects(cluster, loop)
        self.api_tokens = ClusterApiTokens(cluster, loop)
        self.tokens = ClusterTokens(cluster, loop)
        self.clients = ClusterClients(cluster, loop)
        self.raft = ClusterRaft(cluster, loop)
        self.ca = ClusterCa(cluster, loop)
        self.routes = ClusterRoutes(cluster, loop)

    def _describe(self) -> str:
        return self._inner._describe()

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

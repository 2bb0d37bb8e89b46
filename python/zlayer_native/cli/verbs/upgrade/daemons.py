"""The servers and workers of a cluster, as its API reports them."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Literal
from urllib.parse import urlsplit

from zlayer_native.cli.verbs.upgrade.static_nodes import answering_nodes, is_static
from zlayer_native.cli.verbs.upgrade.wheel import Build
from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import list_nodes
from zlayer_native.errors import ApiError, Unreachable
from zlayer_native.model.views.verdicts import verdict_of
lazy from zlayer_native.client.generated.documents import Member, Node

#: A server that is further behind the leader than this many log entries is still catching up.
_LAG_MAX = 1000
_POLL_SECS = 0.5
#: Seconds for a server to return after a restart, or for the others to elect a new leader.
SETTLE_SECS = 15


@dataclass(frozen=True, kw_only=True)
class Daemon:
    """A server or a worker.

    Attributes:
        host: the address of its machine; empty if the cluster knows none.
        build: what it ran when the cluster last heard from it.
        trouble: why the cluster can't rely on it now; empty if the cluster can.
        incarnation: differs for each process of a worker; empty for a server.
    """

    role: Literal["server", "worker"]
    id: int
    name: str
    host: str
    build: Build
    trouble: str = ""
    incarnation: str = ""
    is_voter: bool = False
    is_leader: bool = False

    def __str__(self) -> str:
        return f"{self.role} {self.name or self.id}" + (f" ({self.host})" if self.host else "")

    def why_not_running(self, build: Build) -> str:
        """Return why this daemon does not count as running `build`; empty if it does."""
        return self.trouble or ("" if self.build.matches(build) else f"runs {self.build}")


def read_servers(api: Api) -> list[Daemon]:
    """Return the servers as the leader sees them.

    Raises:
        Unreachable: there is no leader.
    """
    servers = api.servers_index()
    if not servers["items"]:
        return [_only_server(api)]
    if servers["leader"] is None:
        raise Unreachable("the cluster has no leader", hint="`zlayerd raft peers` shows why")
    if is_static(servers):
        return _static_servers(api, servers["items"], servers["leader"])
    return [_server(member, servers["leader"]) for member in servers["items"]]


def read_workers(api: Api) -> list[Daemon]:
    """Return all workers, including those that are not connected."""
    return [_worker(node) for node in list_nodes(api)["items"] if node["role"] == "worker"]


def read_replica_hosts(api: Api) -> set[int]:
    """Return the ids of the workers and servers that accept new replicas of any service."""
    return {
        node["id"]
        for node in list_nodes(api)["items"]
        if (inventory := node["inventory"])
        and not (inventory.get("attached") or node["cordoned"] or node["draining"])
        # A node with a full disk fails to start replicas under any version.
        and not (node["connected"] and verdict_of(node)["alarm"])
    }


def read_again(api: Api, daemon: Daemon) -> Daemon:
    """Return the current state of a daemon."""
    if daemon.role == "worker":
        return _worker(api.nodes_show(daemon.id))
    for server in read_servers(api):
        if server.id == daemon.id:
            return server
    raise ApiError(f"{daemon} has been removed from the cluster")


def retried[Result](request: Callable[[], Result]) -> Result:
    """Return the result of an idempotent request, and retry it while a server restarts."""
    deadline = time.monotonic() + SETTLE_SECS
    while True:
        try:
            return request()
        except ApiError as error:
            if not is_transient(error) or time.monotonic() >= deadline:
                raise
        time.sleep(_POLL_SECS)


def repeat_until(deadline: float, action: Callable[[], None], pause_secs: float) -> None:
    """Call `action` repeatedly, and for the last time once the monotonic `deadline` has passed."""
    while (remaining := deadline - time.monotonic()) > 0:
        time.sleep(min(remaining, pause_secs))
        action()


def wait_for(find_obstacle: Callable[[], str], seconds: float, *, steady_secs: float = 0) -> str:
    """Poll until there has been no obstacle for `steady_secs`. An unavailable API is one, too.

    Returns:
        The obstacle that remains after `seconds`; empty on success.
    """
    deadline, clear_since = time.monotonic() + seconds, None
    while True:
        try:
            obstacle = find_obstacle()
        except ApiError as error:
            # A restarted static node accepts another node's admin.token only after probing it.
            if not is_transient(error) and error.status != HTTPStatus.UNAUTHORIZED:
                raise
            obstacle = str(error)
        now = time.monotonic()
        if obstacle:
            clear_since = None
            if now >= deadline:
                return obstacle
        else:
            clear_since = now if clear_since is None else clear_since
            if now - clear_since >= steady_secs:
                return ""
        time.sleep(_POLL_SECS)


def _server(member: Member, leader: int) -> Daemon:
    trouble = ""
    if verdict_of(member)["health"] in ("down", "unknown"):
        trouble = "does not answer the leader"
    elif (member["lag"] or 0) > _LAG_MAX:
        trouble = f"is {member['lag']} log entries behind"
    elif member.get("unreached_by"):
        trouble = f"can't be reached by server {member['unreached_by'][0]}"
    return Daemon(
        role="server",
        id=member["id"],
        name=member["name"],
        host=urlsplit(f"//{member['raft_addr']}").hostname or "",
        build=Build(member.get("version", ""), member.get("commit", "")),
        trouble=trouble,
        is_voter=member["voter"],
        is_leader=member["id"] == leader,
    )


def _static_servers(api: Api, members: Sequence[Member], leader: int) -> list[Daemon]:
    """Ask each node for its own view, because the nodes probe each other only every few seconds."""
    ready = {node_id: node for node_id, node in answering_nodes(api).items() if node.is_ready()}
    missed_by = {
        member["id"]: node_id
        for node_id, node in ready.items()
        for member in node.servers_index()["items"]
        if verdict_of(member)["health"] == "down"
    }

    def trouble_of(server: Daemon) -> str:
        if server.id not in ready:
            return "is not ready"
        if server.id in missed_by:
            return f"can't be reached by server {missed_by[server.id]}"
        return server.trouble

    servers = (_server(member, leader) for member in members)
    return [replace(server, trouble=trouble_of(server)) for server in servers]


def _only_server(api: Api) -> Daemon:
    """Describe a server that has no Raft peers, and therefore lists no members."""
    status = api.overview_status()
    own_nodes = (node for node in list_nodes(api, limit=1)["items"] if node["role"] == "server")
    return Daemon(
        role="server",
        id=status["node_id"],
        name=next((node["name"] for node in own_nodes), ""),
        host=urlsplit(api.url).hostname or "",
        build=Build(status["version"]),
        trouble="" if api.is_ready() else "is not ready",
        is_voter=True,
        is_leader=True,
    )


def _worker(node: Node) -> Daemon:
    return Daemon(
        role="worker",
        id=node["id"],
        name=node["name"],
        host=node["ip"] or "",
        build=Build(node["profile"].get("version", ""), node["profile"].get("commit", "")),
        trouble="" if node["connected"] else "is not connected",
        incarnation=node["incarnation"],
    )

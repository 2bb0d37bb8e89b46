"""Waiting until a cluster on this machine has a leader, and until it has settled."""

import contextlib
import json
from collections.abc import Mapping, Sequence
from typing import Any

from zlayer_native._bridge.levels import feature_levels
from zlayer_native.node.temporary.local_daemons import LocalServer, LocalWorker, RequestFailed
from zlayer_native.node.temporary.waiting import WaitTimeout, polls, wait_until

#: The highest feature level that this version supports.
LEVEL_MAX = feature_levels()[1]
_STATUS = "/api/v1/status"
#: Timeout of a request in seconds, after which it is retried.
_RESPONSE_SECS = 20.0
#: Maximum number of nodes in one API response.
_PAGE = 1000


def wait_leader[Server: LocalServer](servers: Sequence[Server], timeout: float) -> Server:
    """Wait until the responding servers agree that one of them is the leader; return it."""

    def agreed_leader() -> Server | None:
        statuses = {}
        for server in servers:
            if server.is_active:
                with contextlib.suppress(RequestFailed, FileNotFoundError):
                    statuses[server] = _get(server, _STATUS)
        return _leader(statuses)

    return wait_until(agreed_leader, timeout, "a leader")


def wait_settled(
    servers: Sequence[LocalServer],
    workers: Sequence[LocalWorker],
    timeout: float,
    level: int = LEVEL_MAX,
) -> None:
    """Wait until the cluster is ready for use.

    All servers must agree on a leader, be voters, have feature level `level`, and list the workers.

    Args:
        servers: the servers that have to answer; a majority of the cluster.
        workers: the workers that each server must show as Ready, with their inventories.
        timeout: total time limit in seconds.
        level: the feature level to reach, unless it is held; 0 for any.

    Raises:
        CoreError: a server or worker has exited.
        WaitTimeout: it takes too long; the message says what is missing.
    """
    missing = None
    for _ in polls(timeout):
        for daemon in (*servers, *workers):
            daemon.check_up()
        try:
            missing = _unmet_condition(servers, workers, level)
        except RequestFailed as error:
            missing = f"an answer from {error}"
        if missing is None:
            return
    raise WaitTimeout.after(timeout, str(missing))


def _unmet_condition(
    servers: Sequence[LocalServer], workers: Sequence[LocalWorker], level: int
) -> str | None:
    """Return the first condition that is not met yet, or None if the cluster has settled."""
    for server in servers:
        if not server.answers():
            return f"{server.name} to answer"
    statuses = {server: _get(server, _STATUS) for server in servers}
    if (leader := _leader(statuses)) is None:
        return "a leader"
    # Count all non-learners as voters, so that this also works in mode `static`, which has neither.
    members = _get(leader, "/api/v1/raft/peers")["items"] if len(servers) > 1 else []
    voters = {member["id"] for member in members if member["role"] != "learner"}
    for server, status in statuses.items():
        if server is not leader and status["node_id"] not in voters:
            return f"{server.name} to vote"
        if (
            level
            and (feature_level := status["feature_level"])["level"] < level
            and not feature_level["held"]
        ):
            return f"feature level {level} at {server.name}, which has {feature_level['level']}"
        nodes = _nodes(server) if workers else []
        for worker in workers:
            if not worker.is_settled(nodes):
                return f"{worker.name} to be Ready, with its inventory, at {server.name}"
    return None


def _nodes(server: LocalServer) -> list[dict[str, Any]]:
    """Return all nodes as one server has them; raises `RequestFailed`."""
    nodes: list[dict[str, Any]] = []
    while True:
        after = nodes[-1]["id"] if nodes else 0
        page = _get(server, "/api/v1/cluster/nodes", after=after, limit=_PAGE)["items"]
        nodes += page
        if len(page) < _PAGE:
            return nodes


def _leader[Server: LocalServer](statuses: Mapping[Server, Mapping[str, Any]]) -> Server | None:
    leaders = {status["leader"] for status in statuses.values()}
    return next(
        (server for server, status in statuses.items() if leaders == {status["node_id"]}), None
    )


def _get(server: LocalServer, path: str, **query: int) -> Any:
    return json.loads(server.call_api("GET", path, query, timeout=_RESPONSE_SECS))

"""Which nodes may be pruned, and the removal of a node that has not changed meanwhile."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import FRESH, State, cluster_time_ms
from zlayer_native.client.http.paths import NODES, VOLUMES
from zlayer_native.errors import ApiError

Node = dict[str, Any]

#: States of nodes that are not there.
GONE = (State.LEFT.value, State.UNREACHABLE.value)


class Prunable(NamedTuple):
    """The workers that have been gone for long enough, by what becomes of them."""

    removable: list[Node]
    #: Kept, because their replicas may still run.
    with_replicas: list[Node]
    #: Kept; each with the names of its volumes.
    with_volumes: list[tuple[Node, str]]


def prunable(api: Api, gone: Sequence[Node], age_secs: float) -> Prunable:
    """Sort out the workers that have been in their state for at least this long."""
    before_ms = cluster_time_ms(api) - age_secs * 1000
    # The node of a server ends with the server: it would not come back with it.
    old = [node for node in gone if node["role"] == "worker" and node["since_ms"] <= before_ms]
    empty = [node for node in old if not is_lost_with_replicas(node)]
    kept = with_volumes(api, empty)
    kept_ids = {node["id"] for node, _ in kept}
    removable = [node for node in empty if node["id"] not in kept_ids]
    return Prunable(removable, [*filter(is_lost_with_replicas, old)], kept)


def with_volumes(api: Api, nodes: Sequence[Node]) -> list[tuple[Node, str]]:
    """Return the nodes that have named volumes, of any project, each with a list of them."""
    names: dict[int, list[str]] = {}
    try:
        listed = api.everywhere().get(VOLUMES)
        for one in (*listed["items"], *listed.get("found", ())):
            project = "" if one["project"] == "default" else f"{one['project']}/"
            names.setdefault(one["node_id"], []).append(project + one["name"])
    except ApiError as error:
        if error.code != "not_found":  # An earlier release has no volumes.
            raise
    return [(node, ", ".join(names[node["id"]])) for node in nodes if node["id"] in names]


def is_lost_with_replicas(node: Node) -> bool:
    """Whether a node can't be reached, and replicas are still assigned to it."""
    return node["state"] == State.UNREACHABLE.value and bool(node.get("replicas"))


def state_if_changed(api: Api, node: Node) -> str | None:
    """Return a node's present state if it has changed since the node was listed."""
    now = api.get(f"{NODES}/{int(node['id'])}", FRESH)
    is_same = (now["state"], now["since_ms"]) == (node["state"], node["since_ms"])
    return None if is_same else str(now["state"])

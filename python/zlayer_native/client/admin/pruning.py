"""Decides which nodes may be pruned."""

from collections.abc import Sequence
from typing import NamedTuple

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import State, cluster_time_ms
lazy from zlayer_native.client.generated.documents import FoundVolume, Node, VolumeSummary

#: States of nodes that are offline.
GONE = (State.LEFT.value, State.UNREACHABLE.value)


class Prunable(NamedTuple):
    """The workers that have been offline for long enough, grouped by what happens to them."""

    removable: "list[Node]"
    #: Kept, because their replicas may still run.
    with_replicas: "list[Node]"
    #: Kept, because they have named volumes. Each node is paired with the names of those.
    with_volumes: "list[tuple[Node, str]]"
    #: Kept, because they have not reported since a restore, and may have volumes.
    unreported: "list[Node]"


def prunable(api: Api, gone: Sequence[Node], age_secs: float) -> Prunable:
    """Classify the workers that have been offline for at least `age_secs`."""
    before_ms = cluster_time_ms(api) - age_secs * 1000
    # Servers are never pruned: a removed node would not come back with its server.
    old = [node for node in gone if node["role"] == "worker" and node["since_ms"] <= before_ms]
    empty = [node for node in old if not is_lost_with_replicas(node)]
    kept, unknown = nodes_with_data(api, empty)
    kept_ids = {node["id"] for node, _ in kept} | {node["id"] for node in unknown}
    removable = [node for node in empty if node["id"] not in kept_ids]
    return Prunable(removable, [*filter(is_lost_with_replicas, old)], kept, unknown)


def nodes_with_data(api: Api, nodes: Sequence[Node]) -> tuple[list[tuple[Node, str]], list[Node]]:
    """Return the nodes with named volumes of any project, and those whose disks are not known.

    Each of the former comes with the names of its volumes.
    """
    listed = api.everywhere().volumes_index()
    names: dict[int, list[str]] = {}
    volumes: list[VolumeSummary | FoundVolume] = [*listed["items"], *listed.get("found", ())]
    for volume in volumes:
        project = "" if volume["project"] == "default" else f"{volume['project']}/"
        names.setdefault(volume["node_id"], []).append(project + volume["name"])
    unknown = {*listed.get("unreported", ())} - names.keys()
    return (
        [(node, ", ".join(names[node["id"]])) for node in nodes if node["id"] in names],
        [node for node in nodes if node["id"] in unknown],
    )


def is_lost_with_replicas(node: Node) -> bool:
    """Whether a node can't be reached, and replicas are still assigned to it."""
    return node["state"] == State.UNREACHABLE.value and bool(node.get("replicas"))


def state_if_changed(api: Api, node: Node) -> str | None:
    """Return a node's present state if it has changed since the node was listed."""
    now = api.nodes_show(node["id"], consistency="linearizable")
    is_same = (now["state"], now["since_ms"]) == (node["state"], node["since_ms"])
    return None if is_same else now["state"]

"""Reads the load of the cluster and of nodes from the leader, and turns it into samples."""

from collections.abc import Sequence
from typing import TypedDict

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.model.generated.cluster_load import ClusterLoad, NodeLoad, ResourceLoad

#: Maximum number of nodes in one request to the leader.
NODES_MAX = 100


class LoadColumns(TypedDict):
    """Resources over time, oldest first; null means unknown."""

    #: Measured use of the whole machines, in thousandths of a core.
    cpu_used: list[int | None]
    #: What replicas and tasks have reserved, in thousandths of a core.
    cpu_reserved: list[int | None]
    #: What is offered to replicas and tasks, in thousandths of a core.
    cpu_capacity: list[int | None]
    #: In bytes, as are `memory_reserved` and `memory_capacity`.
    memory_used: list[int | None]
    memory_reserved: list[int | None]
    memory_capacity: list[int | None]
    #: In thousandths of a GPU, as is `gpu_capacity`. The use of GPUs is not measured.
    gpu_reserved: list[int | None]
    gpu_capacity: list[int | None]


LOAD_COLUMNS = tuple(LoadColumns.__annotations__)


def sample_of(load: ResourceLoad | None) -> tuple[int | None, ...]:
    """Return a value for each of `LOAD_COLUMNS`."""
    if load is None:
        return (None,) * len(LOAD_COLUMNS)
    used, reserved, capacity = load["used"], load["reserved"], load["capacity"]
    return (
        used["cpu_millicores"] if used else None,
        reserved["cpu_millicores"],
        capacity["cpu_millicores"],
        used["memory_bytes"] if used else None,
        reserved["memory_bytes"],
        capacity["memory_bytes"],
        reserved["devices"].get("gpu", 0),
        capacity["devices"].get("gpu", 0),
    )


async def cluster_load(core: Server) -> ClusterLoad | None:
    """Return the cluster's load; None without a leader."""
    return await core.admin_request({"cluster_load": {}}) if _has_leader(core) else None


async def node_loads(core: Server, ids: Sequence[int]) -> list[NodeLoad]:
    """Return the load of up to `NODES_MAX` nodes; nothing without a leader."""
    if not ids or not _has_leader(core):
        return []
    return (await core.admin_request({"node_loads": {"ids": list(ids)}}))["items"]


def _has_leader(core: Server) -> bool:
    return parse(core.status()).get("leader") is not None

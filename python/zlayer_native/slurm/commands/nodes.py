"""The cluster's workers as Slurm's nodes and partitions."""

from typing import NamedTuple, cast

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import list_nodes
from zlayer_native.slurm.commands.notation import host_order
from zlayer_native.slurm.commands.rows import NO_PARTITION
from zlayer_native.slurm.placement import default_partition, partitions_of
lazy from zlayer_native.client.generated import documents

#: The short form of each state.
SHORT_STATES = {
    "down": "down", "draining": "drng", "drained": "drain", "mixed": "mix", "allocated": "alloc",
    "idle": "idle",
}  # fmt: skip


class Node:
    """A worker that runs tasks. Its memory is in MiB."""

    def __init__(self, view: documents.Node) -> None:
        self.view = view
        self.name = str(view["name"])
        self.inventory = offered = cast("documents.Inventory", view["inventory"])
        reserved = view.get("reserved") or {"cpu_millicores": 0, "memory_bytes": 0, "devices": {}}
        self.partitions = partitions_of(view["labels"]) or [NO_PARTITION]
        self.cpus: int = offered["cpu_millicores"] // 1000
        self.reserved_cpus: int = min(self.cpus, -(-reserved.get("cpu_millicores", 0) // 1000))
        self.memory: int = offered["memory_bytes"] >> 20
        self.reserved_memory: int = reserved.get("memory_bytes", 0) >> 20
        self.gpus = sum(device["kind"] == "gpu" for device in offered["devices"])
        in_use = view.get("devices_in_use", ())
        self.reserved_gpus = len({device["id"] for device in in_use if device["kind"] == "gpu"})
        self.is_down: bool = view["state"] in ("Unreachable", "Left")
        self.is_closed: bool = view["draining"] or view["cordoned"]
        self.takes_jobs = not (self.is_down or self.is_closed)
        #: Slurm's mark of a node that does not respond.
        self.mark = "*" if self.is_down or view["state"] == "Suspect" else ""

    @property
    def load(self) -> str:
        """`idle`, `mixed` or `allocated`."""
        if not self.view["replicas"]:
            return "idle"
        return "mixed" if self.reserved_cpus < self.cpus else "allocated"

    @property
    def state(self) -> str:
        """One of `SHORT_STATES`."""
        if self.is_down:
            return "down"
        if self.is_closed:
            return "drained" if self.load == "idle" else "draining"
        return self.load

    @property
    def flagged_state(self) -> str:
        """The state with its flags, such as `mixed+drain`."""
        flags = ("+drain" if self.is_closed else "") + ("+not_responding" if self.mark else "")
        return ("down" if self.is_down else self.load) + flags

    @property
    def busy_cpus(self) -> float | None:
        """The cores in use at the node's last report, if there is one."""
        used = self.view["resources"]
        return used["cpu_millicores"] / 1000 if used else None

    @property
    def free_memory(self) -> int | None:
        """The machine's unused memory at its last report, if there is one."""
        total = self.view["profile"].get("memory_bytes") or self.inventory["memory_bytes"]
        used = self.view["resources"]
        return max(0, total - used["memory_bytes"]) >> 20 if used else None

    @property
    def reason(self) -> str:
        """Why the node accepts no jobs."""
        if drain := self.view["drain"]:
            return str(drain["reason"] or "drained")
        return "Not responding" if self.is_down else "cordoned" if self.is_closed else "none"

    @property
    def gres(self) -> str:
        """Its GPUs, with the type that `--gres` takes."""
        kind = self.view["labels"].get("gpu") or self.inventory.get("gpu_model")
        return f"gpu:{f'{kind}:' if kind else ''}{self.gpus}" if self.gpus else "(null)"

    @property
    def features(self) -> str:
        """What `--constraint` takes: the value of each label, or its key if the value is a yes."""
        names = {
            key if value in ("", "yes", "true") else value
            for key, value in self.view["labels"].items()
            if key not in ("partition", "default-partition", "gpu") and "/" not in key
        }
        return ",".join(sorted(names)) or "(null)"


class Partition(NamedTuple):
    """A partition with its nodes, or with those that share a line of `sinfo`."""

    name: str
    is_default: bool
    nodes: list[Node]


def read_partitions(api: Api) -> list[Partition]:
    """Return the partitions and their nodes, both sorted by name."""
    views = list_nodes(api.everywhere())["items"]
    nodes = [
        Node(view) for view in views if view["inventory"] and not view["inventory"].get("attached")
    ]
    members: dict[str, list[Node]] = {}
    for node in sorted(nodes, key=lambda node: host_order(node.name)):
        for name in node.partitions:
            members.setdefault(name, []).append(node)
    default = default_partition(views)
    return [Partition(name, name == default, members[name]) for name in sorted(members)]

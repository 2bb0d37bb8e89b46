"""The placement keys of a script: its partitions, features, type of GPU and named nodes.

The job stores what the user asked for, and the scheduler matches that against the nodes for as
long as the job waits. The current nodes serve only to reject a mistyped name, to translate node
names to ids, and to choose the number of nodes.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple, cast

from zlayer_native.slurm import values
from zlayer_native.slurm.arguments import Given, quoted
from zlayer_native.slurm.launcher.options import BY_NAME, OptionName
from zlayer_native.slurm.layout import Demand, Layout, Size
from zlayer_native.slurm.request import Request
lazy from zlayer_native.client.generated.documents import Inventory, Node, Place

_PARTITION: Final = "partition"
#: The label, on any node, whose value is the partition of scripts that name none.
DEFAULT_PARTITION = "default-partition"
#: Labels that name a node's GPUs: the one that the cluster sets, and the one that people do.
_GPU_LABELS = ("zlayer.io/gpu-model", "gpu")
#: Maximum number of values that an error message lists.
_LISTED_MAX = 10
_ALTERNATIVES = r"[\w.-]+(?:\|[\w.-]+)*"

Nodes = Sequence["Node"]


class LabelRule(NamedTuple):
    """One requirement of a selector. Without values, the label only has to exist."""

    key: str
    values: Sequence[str] = ()

    def selects(self, node: Node) -> bool:
        """Return whether a node meets the requirement."""
        labels = node["labels"]
        return self.key in labels and (not self.values or labels[self.key] in self.values)


def partitions_of(labels: Mapping[str, str]) -> list[str]:
    """Return a node's partitions. Its label joins them with dots, as it can't have commas."""
    return [name for name in labels.get(_PARTITION, "").split(".") if name]


def default_partition(nodes: Nodes) -> str:
    """Return the first value of the label `default-partition`; empty if no node has it."""
    return next(filter(None, (node["labels"].get(DEFAULT_PARTITION) for node in nodes)), "")


def depends_on_nodes(request: Request) -> bool:
    """Return whether `placement` needs the list of nodes even without a default partition."""
    demand = request.demand
    options: set[OptionName] = {_PARTITION, "constraint", "nodelist", "exclude"}
    is_sized = demand.whole or len(demand.node_counts) > 1
    return bool(is_sized or demand.gpu_type or request.given.keys() & options)


class Placement(NamedTuple):
    """Where a script may run.

    Attributes:
        place: the job's key `place`.
        nodes: the nodes that suit the script today.
        sizes: what their services leave, by id.
        layout: the number of nodes, and the least that the script needs on each.
    """

    place: "Place"
    nodes: Nodes
    sizes: Mapping[int, Size]
    layout: Layout


def placement(request: Request, nodes: Nodes) -> Placement:
    """Check the options against the nodes, and give the request its partition and its layout.

    Raises:
        ConfigError: no node has what an option names.
    """
    given = {name: value for name, value in request.given.items() if value.value}
    place, choices = _requirements(request, given, nodes)
    excluded = _excluded(request, nodes) if "exclude" in given else set()
    suitable = [
        node
        for node in nodes
        if node["id"] not in excluded
        if all(any(rule.selects(node) for rule in choice) for choice in choices)
    ]
    if listed := given.get("nodelist"):
        ids = _listed_ids(listed, nodes, suitable, request.demand.node_counts[0]) - excluded
        suitable = [node for node in suitable if node["id"] in ids]
        place |= _only_nodes(ids)
    elif excluded:
        place["exclude"] = sorted(excluded)
    if not suitable and any(choice[1:] for choice in choices):
        raise given["constraint"].error("no node has these features and suits the other options")
    sizes = {node["id"]: _size(node) for node in suitable if node.get("inventory")}
    layout = _smallest_layout(request.demand, Counter(sizes.values()))
    large_enough = sum(size.holds(layout.size) for size in sizes.values())
    if (whole := request.demand.whole) and large_enough < layout.nodes:
        which = f"no {layout.nodes} nodes" if large_enough else "no node"
        raise whole.error(f"{which} can hold this job; ask for less")
    if layout.nodes > 1:
        place["max_per_node"] = 1
    request.set_layout(layout)
    return Placement(place, suitable, sizes, layout)


def _only_nodes(ids: Iterable[int]) -> Place:
    """Return the key of `place` that limits a job to these nodes."""
    first, *others = sorted(ids)
    return {"nodes": [first, *others]} if others else {"node": first}


def _requirements(
    request: Request, given: Mapping[OptionName, Given], nodes: Nodes
) -> tuple[Place, list[list[LabelRule]]]:
    """Return the requirements on labels, as `place` and as lists of alternative rules."""
    labels: dict[str, set[str]] = {}
    for node in nodes:
        for key, value in node["labels"].items():
            labels.setdefault(key, set()).add(value)
    place: Place = {}
    choices = []
    partition = given.get(_PARTITION)
    if not partition and (default := default_partition(nodes)):
        partition = Given(BY_NAME[_PARTITION], default, f"the label {DEFAULT_PARTITION}")
    if partition and _PARTITION in labels:
        place["partitions"] = partition.value.replace(",", " ").split()
        choices.append([_partition(partition, labels[_PARTITION])])
        request.set_partition(partition.value)
    elif partition:
        request.notes.append(partition.about(" is ignored: no node has the label partition"))
    if constraint := given.get("constraint"):
        place["features"] = _features(constraint)
        choices += [_feature(constraint, term.split("|"), labels) for term in place["features"]]
    if gpu_type := request.demand.gpu_type:
        place["gpu_type"] = gpu_type.value
        choices.append([_gpu_type(gpu_type, labels)])
    return place, choices


def _format_list(words: Iterable[str]) -> str:
    names = sorted(words)
    return ", ".join(names[:_LISTED_MAX]) + (", …" if names[_LISTED_MAX:] else "") or "none"


def _partition(given: Given, label_values: set[str]) -> LabelRule:
    wanted = given.value.split(",")
    # Matching between dots also finds a partition whose name contains dots.
    matching = [
        value for value in label_values if any(f".{name}." in f".{value}." for name in wanted)
    ]
    if not matching:
        known = _format_list(
            {name for value in label_values for name in partitions_of({_PARTITION: value})}
        )
        raise given.error(f"there is no partition {quoted(given.value)}, only {known}")
    return LabelRule(_PARTITION, matching)


def _features(given: Given) -> list[str]:
    terms = re.split("[&,]", given.value.strip("[]"))
    bare = r"[\w.-]+" if terms[1:] else _ALTERNATIVES
    if not all(re.fullmatch(rf"{bare}|\({_ALTERNATIVES}\)", term) for term in terms):
        raise values.expected(given, "features such as a&b, a|b or (a|b)&c")
    return [term.strip("()") for term in terms]


def _feature(given: Given, names: list[str], labels: Mapping[str, set[str]]) -> list[LabelRule]:
    """Return the rules for nodes that have one of these features."""
    rules = [LabelRule(name) for name in names if name in labels]
    others = {*names} - labels.keys()
    for key, known in labels.items():
        if key != DEFAULT_PARTITION and (matching := known & others):
            rules.append(LabelRule(key, [*matching]))
    if not rules:
        wanted = quoted("|".join(names))
        raise given.error(f"no node has a label with the key or the value {wanted}")
    return rules


def _gpu_type(given: Given, labels: Mapping[str, set[str]]) -> LabelRule:
    for key in _GPU_LABELS:
        if matching := [model for model in labels.get(key, ()) if _is_of_type(model, given.value)]:
            return LabelRule(key, matching)
    known = _format_list(model for key in _GPU_LABELS for model in labels.get(key, ()))
    raise given.error(f"no node has GPUs of the type {given.value}; the nodes' types are: {known}")


def _is_of_type(model: str, wanted: str) -> bool:
    """Whether a GPU model matches the type that a script asks for.

    `a100_80gb` matches `A100-SXM4-80GB`, and `rtx3090` matches `GeForce-RTX-3090`. `a10` matches
    neither.
    """
    words = re.findall("[a-z0-9]+", model.lower())
    runs = {"".join(words[at:end]) for end in range(len(words) + 1) for at in range(end)}
    return {*re.findall("[a-z0-9]+", wanted.lower())} - {"nvidia"} <= runs


def _nodes_by_name(given: Given, nodes: Nodes) -> dict[str, list[Node]]:
    """Return the nodes of each name in an option's list. Slurm's names have no domain."""
    full: dict[str, list[Node]] = {}
    short: dict[str, list[Node]] = {}
    for node in nodes:
        full.setdefault(node["name"], []).append(node)
        short.setdefault(node["name"].partition(".")[0], []).append(node)
    return {name: full.get(name) or short.get(name, []) for name in values.node_names(given)}


def _excluded(request: Request, nodes: Nodes) -> set[int]:
    named = _nodes_by_name(given := request.given["exclude"], nodes)
    if unknown := [quoted(name) for name, matching in named.items() if not matching]:
        request.notes.append(given.about(f": no node has the name {_format_list(unknown)}"))
    return {node["id"] for matching in named.values() for node in matching}


def _listed_ids(given: Given, nodes: Nodes, suitable: Nodes, least: int) -> set[int]:
    ids = set()
    for name, matching in _nodes_by_name(given, nodes).items():
        if len(matching) != 1:
            raise given.error(f"{len(matching) or 'no'} nodes have the name {quoted(name)}")
        ids.add(matching[0]["id"])
    if len(ids) < least:
        raise given.error(f"the job has {least} nodes, so name at least as many")
    if len(listed := [node for node in suitable if node["id"] in ids]) < least:
        ids -= {node["id"] for node in listed}
        names = _format_list(node["name"] for node in nodes if node["id"] in ids)
        raise given.error(f"the job's partition, features, GPUs or --exclude rule out {names}")
    return ids


def _size(node: Node) -> Size:
    """Return what a node's services leave for jobs, in whole units."""
    inventory = cast("Inventory", node["inventory"])  # Nodes without one are not candidates.
    millicores = inventory["cpu_millicores"]
    memory = inventory["memory_bytes"]
    thousandths = 1000 * sum(device["kind"] == "gpu" for device in inventory["devices"])
    if reserved := node.get("reserved_by_services"):
        millicores -= reserved["cpu_millicores"]
        memory -= reserved["memory_bytes"]
        thousandths -= reserved["devices"].get("gpu", 0)
    return Size(millicores // 1000, thousandths // 1000, memory >> 20)


def _smallest_layout(demand: Demand, sizes: Counter[Size]) -> Layout:
    """Return the layout on the fewest nodes that can hold it. If none can, the cluster says why."""
    for count in demand.node_counts[: sizes.total()]:
        layout = demand.layout(count)
        if sum(nodes for size, nodes in sizes.items() if size.holds(layout.size)) >= count:
            return layout
    return demand.layout(demand.node_counts[0])

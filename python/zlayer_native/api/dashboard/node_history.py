"""The last hour of load samples for up to `NODES_SAMPLED_MAX` nodes."""

import math
from array import array
from collections.abc import Iterable
from typing import cast

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.load import LOAD_COLUMNS, LoadColumns, sample_of
from zlayer_native.model.generated.cluster_load import NodeLoad

#: Maximum number of nodes with samples. An hour of one node takes 26 kB.
NODES_SAMPLED_MAX = 64

_COLUMNS = ("at_ms", *LOAD_COLUMNS)


class NodeColumns(LoadColumns):
    """A node's resources over time, oldest first. Each list is as long as `at_ms`."""

    at_ms: list[int]


class NodeHistory:
    """Load samples of the most recently viewed nodes. Spare capacity goes to the lowest ids."""

    def __init__(self, core: Server, points_max: int) -> None:
        self._core, self._values_max = core, points_max * len(_COLUMNS)
        #: Node ids, least recently requested first.
        self._requested: dict[int, None] = {}
        #: By node id, the values of `_COLUMNS` for one sample after another; NaN means unknown.
        self._values: dict[int, array[float]] = {}

    def choose_nodes(self) -> list[int]:
        """Return the ids of the nodes to sample next."""
        page = self._core.nodes(
            {"limit": NODES_SAMPLED_MAX, "brief": True, "states": ["Ready", "Suspect", "Draining"]}
        )
        first = (node["id"] for node in parse(page)["items"])
        # A node that has gone down keeps its samples while there is room.
        return list(dict.fromkeys([*self._requested, *first, *self._values]))[:NODES_SAMPLED_MAX]

    def add(self, at_ms: int, ids: Iterable[int], loads: Iterable[NodeLoad]) -> None:
        """Add a sample to these nodes, and forget all others. A node without a load gets a gap."""
        resources = {load["id"]: load["resources"] for load in loads}
        self._values = {node_id: self._values.get(node_id, array("d")) for node_id in ids}
        for node_id, values in self._values.items():
            sample = at_ms, *sample_of(resources.get(node_id))
            values.extend(math.nan if value is None else value for value in sample)
            del values[: -self._values_max]

    def request(self, node_id: int) -> NodeColumns:
        """Return the samples of a node, and sample it from now on."""
        self._requested.pop(node_id, None)
        self._requested[node_id] = None
        if len(self._requested) > NODES_SAMPLED_MAX:
            del self._requested[next(iter(self._requested))]
        stored = self._values.get(node_id, ())
        values = [None if math.isnan(value) else int(value) for value in stored]
        columns = {name: values[index :: len(_COLUMNS)] for index, name in enumerate(_COLUMNS)}
        return cast("NodeColumns", columns)

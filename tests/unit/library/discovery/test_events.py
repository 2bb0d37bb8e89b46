"""Node events filtered by a selector, including nodes that stop matching it."""

from typing import Any, cast

from tests.unit.api.fake_core import FakeCore
from tests.unit.cli.fake_state import node_view
from zlayer_native import Node, NodeChanged, NodeEvent, NodeRemoved
from zlayer_native._bridge.server import Server
from zlayer_native.api.operations.feeds import watch_core_events
from zlayer_native.library.discovery.events import follow


class Fleet(FakeCore):
    """A core with nodes whose labels change with events."""

    def change(self, node_id: int, kind: str, **labels: str) -> None:
        self.node_views[node_id] = node_view(node_id, "a", labels=labels)
        self.happen(kind, node_id=node_id, node_name="a", reason=None, at_ms=1)

    def remove(self, node_id: int) -> None:
        del self.node_views[node_id]
        self.happen("removed", node_id=node_id, node_name="a", reason=None, at_ms=1)


def has_gpu(node: Node) -> bool:
    return "gpu" in node.labels


async def test_a_node_that_stops_matching_is_reported_once() -> None:
    fleet = Fleet()
    events = follow(watch_core_events(cast("Server", fleet), 0), has_gpu, [1000])

    async def told() -> tuple[type[Any], int, bool, str]:
        event = await anext(events)
        assert isinstance(event, NodeEvent)
        return type(event), event.node.id, has_gpu(event.node), event.reason

    fleet.change(1001, "cordoned")
    fleet.change(1000, "labels_changed")
    assert await told() == (NodeChanged, 1000, False, "labels_changed")
    fleet.change(1000, "uncordoned")
    fleet.change(1001, "labels_changed", gpu="a100")
    assert await told() == (NodeChanged, 1001, True, "labels_changed")
    fleet.remove(1000)
    fleet.remove(1001)
    assert await told() == (NodeRemoved, 1001, False, "removed")

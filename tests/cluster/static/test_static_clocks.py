"""In mode `static`, wrong wall clocks change neither node health nor the leader."""

import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.cluster.support.servers import OneServer
from tests.cluster.support.static_nodes import StaticNodes
from tests.cluster.support.wall_clock import WallClock, build
from tests.harness import ZLAYERD

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300), pytest.mark.timing]

HOUR, DAY = 3600, 86_400
#: By node, in seconds. Node 5 has the right time.
SKEWS = {1: HOUR, 2: -HOUR, 3: -2 * DAY, 4: 365 * DAY}


class SkewedNodes(StaticNodes):
    """Nodes with a wall clock each; their monotonic clocks are real."""

    def __init__(self, root: Path) -> None:
        super().__init__(root, len(SKEWS) + 1)
        library = build(root)
        self.clocks = {node.node_id: WallClock(library, node.root / "wall") for node in self.all}

    def start(self, server: OneServer, program: Sequence[str] = ZLAYERD) -> None:
        super().start(server, self.clocks[server.node_id].program(program))


@pytest.fixture
def skewed(tmp_path: Path) -> Iterator[SkewedNodes]:
    running = SkewedNodes(tmp_path)
    try:
        running.form()
        running.wait_ready()
        yield running
    finally:
        running.close()


def test_wrong_clocks_change_neither_node_health_nor_the_leader(skewed: SkewedNodes):
    seen = {node.node_id: node.revision() for node in skewed.all}
    for wrong in (SKEWS, dict.fromkeys(SKEWS, 0)):
        for node_id, skew in wrong.items():
            skewed.clocks[node_id].move(skew)
        until = time.monotonic() + 3 * skewed.threshold
        while time.monotonic() < until:
            assert {node.status()["leader"] for node in skewed.all} == {1}
    for node in skewed.all:
        kinds = {event["kind"] for event in node.events(seen[node.node_id])}
        assert "unreachable" not in kinds, f"{node.node_id}: {kinds}"
    skewed.wait_ready()

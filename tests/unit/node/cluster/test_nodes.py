"""Reading a large fleet leaves the event loop to other tasks between its pages."""

import asyncio
import json
from pathlib import Path
from typing import Any

from tests.unit.cli.fake_state import node_view
from tests.unit.node.cluster import fake_cluster

NODES = 3500


class Fleet:
    """A core with many nodes, which notes how often others ran before each page."""

    def __init__(self) -> None:
        self.turns = 0
        self.turns_at_pages: list[int] = []

    async def read_barrier(self) -> None:
        """There is no other server."""

    def nodes(self, query: dict[str, Any]) -> bytes:
        self.turns_at_pages.append(self.turns)
        first = max(1000, query["after_id"] + 1)
        last = min(first + query["limit"], 1000 + NODES)
        items = [node_view(node_id, f"w{node_id}") for node_id in range(first, last)]
        return json.dumps({"items": items, "revision": 7}).encode()


async def test_other_tasks_run_between_the_pages(tmp_path: Path) -> None:
    fleet = Fleet()
    cluster = fake_cluster.cluster(fleet, tmp_path)

    async def take_turns() -> None:
        while True:
            fleet.turns += 1
            await asyncio.sleep(0)

    other = asyncio.create_task(take_turns())
    nodes = await cluster.nodes()
    other.cancel()
    assert [node.id for node in nodes] == list(range(1000, 1000 + NODES))
    assert len(fleet.turns_at_pages) == 4
    assert len(set(fleet.turns_at_pages)) == 4, "no turn between two pages"

"""Cordons, drains and labels of nodes, as a program asks for them."""

import os
from pathlib import Path
from typing import Any

import pytest

from tests.unit.api.fake_core import FakeCore
from tests.unit.cli.fake_state import node_view
from tests.unit.node.cluster.fake_cluster import cluster
from zlayer_native.client.following import waits
from zlayer_native.errors import DrainTimeout, NodeNotFound, NoLeader


class MovingCore(FakeCore):
    """A core whose node 1000 has fewer replicas at each look."""

    def __init__(self, replicas: int) -> None:
        super().__init__()
        self.left = [*range(replicas, -1, -1)]

    def node(self, node_id: int) -> bytes | None:
        count = self.left.pop(0) if len(self.left) > 1 else self.left[0]
        self.node_views = {1000: node_view(1000, "a", replicas=count)}
        return super().node(node_id)


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waits, "DRAIN_SECS", 0)


def commands(core: FakeCore) -> list[dict[str, Any]]:
    """What was proposed, each in the name of this process."""
    assert all(one["actor"].endswith(f":{os.getpid()}") for one in core.proposed)
    return [one["command"] for one in core.proposed]


async def test_node_operations_propose_the_expected_commands(tmp_path: Path) -> None:
    core = FakeCore()
    running = cluster(core, tmp_path)
    await running.cordon(7)
    await running.uncordon(7)
    await running.drain(7, detach=True)
    await running.drain(7, force=True, reason="disk", detach=True)
    await running.undrain(7)
    await running.label(7, {"zone": "a"}, unset=["spot"])
    assert commands(core) == [
        {"type": "set_cordoned", "node_id": 7, "cordoned": True},
        {"type": "set_cordoned", "node_id": 7, "cordoned": False},
        {"type": "set_draining", "node_id": 7, "draining": True, "keep_serving": True},
        {
            "type": "set_draining",
            "node_id": 7,
            "draining": True,
            "force": True,
            "reason": "disk",
        },
        {"type": "set_draining", "node_id": 7, "draining": False},
        {"type": "set_labels", "node_id": 7, "set": {"zone": "a"}, "unset": ["spot"]},
    ]


async def test_a_drain_lasts_until_nothing_is_left(tmp_path: Path) -> None:
    core = MovingCore(3)
    await cluster(core, tmp_path).drain(1000)
    assert core.left == [0]


async def test_a_drain_that_takes_too_long_goes_on(tmp_path: Path) -> None:
    core = MovingCore(2)
    core.left = [2]
    with pytest.raises(DrainTimeout, match=r"node a was not drained .*: 2 replicas are") as late:
        await cluster(core, tmp_path).drain(1000, timeout=0.05)
    assert late.value.replicas == 2
    assert commands(core) == [
        {"type": "set_draining", "node_id": 1000, "draining": True, "keep_serving": True}
    ]


async def test_a_node_that_was_removed_is_not_waited_for(tmp_path: Path) -> None:
    with pytest.raises(NodeNotFound, match="node 7 was removed"):
        await cluster(FakeCore(), tmp_path).drain(7)


async def test_a_wait_says_why_nothing_is_known(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    core = MovingCore(1)

    async def leaderless() -> None:
        raise NoLeader("no server leads")

    monkeypatch.setattr(core, "read_barrier", leaderless)
    with pytest.raises(DrainTimeout, match="no server leads"):
        await cluster(core, tmp_path).drain(1000, timeout=0.05)

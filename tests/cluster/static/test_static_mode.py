"""Mode `static`: nodes without a vote, of which the lowest healthy one leads."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.boundary import with_gil_hold
from tests.cluster.support.servers import OneServer
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import eventually, placeable
from tests.patience import PATIENCE


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[StaticNodes]:
    found = StaticNodes(tmp_path)
    try:
        assert found.form().node_id == 1
        found.wait_ready()
        yield found
        # Replicas go with their nodes.
        found[found.leader().node_id].cli("service", "rm", "web", "--yes")
        eventually(lambda: replicas(found.up[0]) == [], within=PATIENCE, what="nothing runs")
    finally:
        found.close()


def replicas(node: OneServer) -> list[dict[str, Any]]:
    response = node.client.get("/api/v1/services/web")
    return list(response.json()["replicas"]) if response.status_code == 200 else []


def healthy(node: OneServer) -> set[int]:
    """The nodes of the healthy replicas."""
    return {each["node_id"] for each in replicas(node) if each["state"] == "healthy"}


def declare(nodes: StaticNodes, through: OneServer) -> None:
    service = {
        "name": "web",
        "replicas": 3,
        "exec": [sys.executable, "-c", "import signal; signal.pause()"],
        "update": {"healthy_for": "0s"},
        "disconnect": {"lost_after": "0s"},
    }
    eventually(
        lambda: len(placeable(nodes[1].get("/api/v1/cluster/nodes")["items"])) == len(nodes.all),
        within=PATIENCE,
        what="all nodes take replicas",
    )
    file = nodes.root / "web.json"
    file.write_text(json.dumps(service))
    done = through.cli("service", "apply", "-f", str(file), "--wait", "--timeout", "60s")
    assert done.returncode == 0, done.stderr


@pytest.mark.timing
def test_services_survive_the_leaders_death_and_it_catches_up_when_it_returns(
    nodes: StaticNodes,
) -> None:
    declare(nodes, through=nodes[3])
    assert healthy(nodes[2]) == {1, 2, 3}
    assert "mode static has no applications" in nodes[2].cli("app", "rm", "shop", "--yes").stderr
    nodes[1].kill()
    assert nodes.leader().node_id == 2
    eventually(lambda: healthy(nodes[3]) == {2, 3}, within=PATIENCE, what="its replica moved")
    scaled = nodes[3].cli("service", "scale", "web=4")
    assert scaled.returncode == 0, scaled.stderr
    assert "node 1" in scaled.stderr, "it is said who does not know"

    nodes.restart(nodes[1])
    assert nodes.leader().node_id == 1
    eventually(lambda: len(replicas(nodes[1])) == 4, within=PATIENCE, what="it has caught up")
    kinds = {event["kind"] for node in nodes.all for event in node.events(0)}
    assert "conflict" not in kinds


@pytest.mark.timeout(300)
@pytest.mark.timing
def test_a_node_whose_interpreter_is_blocked_stays_healthy(nodes: StaticNodes) -> None:
    """The probes are answered without the GIL, to the other nodes and to strangers."""
    for blocked in nodes.all:
        _hold_gil(nodes, blocked)


def _hold_gil(nodes: StaticNodes, blocked: OneServer) -> None:
    """Block a node's interpreter for three thresholds, and ask the others what they see."""
    others = [node for node in nodes.all if node is not blocked]

    def events(after: list[int]) -> list[str]:
        """Return the kinds of the node's events that the others have recorded."""
        found = zip(others, after, strict=True)
        seen = [event for other, revision in found for event in other.events(revision)]
        return [event["kind"] for event in seen if event["node_id"] == blocked.node_id]

    trigger = nodes.root / f"hold-{blocked.node_id}"
    after = [other.revision() for other in others]
    blocked.kill()
    program = [sys.executable, with_gil_hold.__file__, str(trigger), str(3 * nodes.threshold)]
    nodes.start(blocked, program)
    eventually(lambda: events(after).count("joined") == 2, within=PATIENCE, what="it is back")
    assert nodes.leader().node_id == 1
    after = [other.revision() for other in others]
    trigger.touch()
    eventually(trigger.with_suffix(".holding").exists, within=PATIENCE, what="it is blocked")
    while not trigger.with_suffix(".done").exists():
        # An answer that needed the GIL would take three thresholds.
        answer = httpx.get(f"http://{blocked.raft}/health", timeout=2 * nodes.threshold)
        assert answer.json() == {"status": "ok"}
        assert [other.status()["leader"] for other in others] == [1, 1]
    # A single probe may be late on a busy machine.
    assert "unreachable" not in events(after)

"""`cluster.node_retention`: the server removes workers some time after they have left."""

from pathlib import Path

import pytest

from tests.harness import cluster, eventually

pytestmark = pytest.mark.cluster


def test_a_worker_that_left_is_removed_after_a_while(tmp_path: Path) -> None:
    with cluster(tmp_path, node_retention="2s") as running:
        token = running.token(uses=2)
        gone = running.start_worker("gone", token)
        running.start_worker("here", token)
        running.wait_states({"gone": "Ready", "here": "Ready"}, within=60)
        gone.terminate()
        eventually(
            lambda: running.states() == {"here": "Ready"},
            within=60,
            what="the node is removed",
        )
        events = running.cli("events", "--type", "removed")
        assert "node_retention of server 1" in events

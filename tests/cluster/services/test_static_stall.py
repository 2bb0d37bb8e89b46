"""A stall in mode `static`, where each node lists the nodes by its own probes."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.cluster.services.stalls import SILENCE
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import eventually, guards
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


def test_a_follower_shows_a_stall_and_its_end_and_new_work_goes_elsewhere(tmp_path: Path) -> None:
    with closing(StaticNodes(tmp_path, count=2, threshold=60)) as nodes:
        nodes.form()
        follower, path = nodes[2], "/api/v1/services/web"

        def states() -> list[str]:
            return [replica["state"] for replica in follower.get(path)["replicas"]]

        def wait_for(*expected: str) -> None:
            def health() -> tuple[str, ...]:
                listed = follower.get("/api/v1/cluster/nodes")["items"]
                return tuple(node["verdict"]["health"] for node in listed)

            eventually(lambda: health() == expected, within=SILENCE + PATIENCE, what=str(expected))

        service = {"exec": ["sleep", "600"], "replicas": 2, "place": {"max_per_node": 1}}
        assert follower.client.put(path, json=service).is_success
        eventually(lambda: states() == ["healthy"] * 2, within=PATIENCE, what="both replicas")
        (guard,) = guards(nodes[1].data)
        guard.suspend()
        try:
            wait_for("degraded", "ok")
            assert "1 node stalled" in follower.cli("status").stdout
            assert follower.cli("run", "--", "printenv", "ZLAYER_NODE_ID").stdout == "2\n"
        finally:
            guard.resume()
        wait_for("ok", "ok")

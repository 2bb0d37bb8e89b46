"""A drain warns of the pinned services that it stops."""

import pytest

from tests.harness import cluster, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.slow]


def test_a_drain_names_the_pinned_services_and_no_others(tmp_path):
    with cluster(tmp_path) as running:
        running.start_worker("a", running.token())
        eventually(
            lambda: running.nodes().get("a", {}).get("inventory"), within=60, what="the worker"
        )
        for name, affinity in (("redis", "pin"), ("web", "spread")):
            service = {"exec": ["sleep", "1000"], "place": {"affinity": affinity}}
            running.client.put(f"/api/v1/services/{name}", json=service).raise_for_status()
        eventually(lambda: running.nodes()["a"]["replicas"] == 2, within=60, what="the replicas")
        assert running.nodes()["a"]["pinned_services"] == ["redis"]
        said = running.cli_result("node", "drain", "a", "--allow-downtime", "--detach").stderr
        assert "warning: redis.0 on a will be down: it is pinned" in said
        assert "warning: web" not in said

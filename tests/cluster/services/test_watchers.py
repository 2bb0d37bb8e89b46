"""Servers cache only the services that are watched, and watchers see no difference."""

import contextlib
from pathlib import Path

import pytest

from tests.cluster.support.dns import DnsServers
from tests.cluster.support.watched_services import check_views, declare
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ports import free_ports_for_replicas

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: Too many replicas for DNS to watch their service before its first query.
LARGE = 5_000


def test_watches_survive_leader_changes_and_unwatched_services_are_not_cached(
    tmp_path: Path,
) -> None:
    with contextlib.closing(DnsServers(tmp_path)) as running:
        running.form()
        ports = ["--set", f"services.ports={free_ports_for_replicas()}"]
        running.start_worker("a", running.token(), more=ports)
        running.wait_settled()
        leader = running.leader()
        last, other = running.others(leader)
        declare(running, "small")
        check_views(running, last, ["small"])
        # It has neither a port nor a route, so no view lists it.
        unwatched = {"exec": ["true"], "replicas": LARGE, "select": "no=node"}
        leader.client.put("/api/v1/services/unwatched", json=unwatched).raise_for_status()
        declare(running, "large", LARGE)
        check_views(running, last, ["large", "small"])

        def has_a_new_leader() -> bool:
            assert running.records(last, "large") == running.records(last, "small") == 1
            return last.status().get("leader") in (last.node_id, other.node_id)

        leader.kill()
        eventually(has_a_new_leader, within=PATIENCE, what="another server leads")
        running.lead(other)
        declare(running, "late")
        assert has_a_new_leader()
        check_views(running, last, ["large", "late", "small"])

        other.kill()
        answers = {name: running.records(last, name) for name in ("large", "late", "unwatched")}
        assert answers == {"large": 1, "late": 1, "unwatched": None}

"""A guard or a daemon that hangs. The rules are in `job_tests/stalls.rs`."""

import json
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.services.stalls import SILENCE
from tests.cluster.support.servers import servers
from tests.harness import event_kinds, eventually, guards
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


def test_a_hanging_guard_and_its_death_are_seen_through_a_change_of_leader(tmp_path: Path) -> None:
    with servers(tmp_path) as running:
        follower, successor = running.others(running.leader())
        running.start_worker("a", running.token(), [follower])
        running.wait_settled()

        def wait_for(check: Callable[[], object], what: str) -> None:
            eventually(check, within=SILENCE + PATIENCE, what=what)

        def replicas() -> list[tuple[Any, ...]]:
            found = follower.get("/api/v1/services/web")["replicas"]
            return [(replica["state"], replica["restarts"]) for replica in found]

        def incidents() -> list[str]:
            kinds = event_kinds(follower.events(), "a")
            return sorted(kind for kind in kinds if kind.startswith(("stall", "guard")))

        path = tmp_path / "web.json"
        path.write_text(json.dumps({"name": "web", "exec": ["sleep", "600"]}))
        assert follower.cli("service", "apply", "-f", str(path)).returncode == 0
        wait_for(lambda: replicas() == [("healthy", 0)], "the replica runs")

        (guard,) = guards(tmp_path / "a")
        guard.suspend()
        try:
            wait_for(lambda: incidents() == ["stalled"], "the stall is an event")
            running.lead(successor)
            wait_for(lambda: "1 node stalled" in follower.cli("status").stdout, "status says so")
            listed = follower.cli("node", "ls", "--status", "Ready").stdout
            assert "stalled: its guard does not answer" in listed
            assert running.leader().metric("zlayer_nodes_stalled") == 1
        finally:
            guard.kill()

        wait_for(lambda: replicas() == [("healthy", 1)], "the replica has been restarted")
        wait_for(lambda: incidents() == ["guard_died", "stall_ended", "stalled"], "all is recorded")
        assert running.leader().metric("zlayer_nodes_stalled") == 0


def test_replicas_serve_again_after_their_daemon_has_hung_beyond_its_lease(tmp_path: Path) -> None:
    with servers(tmp_path, 1, heartbeat_min_ttl=2, heartbeat_grace=3) as running:
        server = running.leader()
        running.start_worker("a", running.token())
        running.wait_settled()

        def wait_for(state: str) -> None:
            def states() -> list[str]:
                found = server.get("/api/v1/services/web")["replicas"]
                return [replica["state"] for replica in found]

            eventually(lambda: states() == [state], within=PATIENCE, what=lambda: f"{states()}")

        server.client.put("/api/v1/services/web", json={"exec": ["sleep", "600"]})
        wait_for("healthy")
        daemon = running.started_workers["a"].process
        daemon.signal(signal.SIGSTOP)
        try:
            wait_for("unknown")
        finally:
            daemon.signal(signal.SIGCONT)
        wait_for("healthy")

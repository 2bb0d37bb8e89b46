"""Services with real daemons, guards and processes, as an operator sees them."""

import contextlib
import json
import signal
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import psutil
import pytest

from tests.harness import NO_CAS, Cluster, Process, cluster, eventually, guards
from tests.patience import PATIENCE
from tests.ports import free_ports_for_replicas

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

WORKERS = ("a", "b", "c")
#: An hour, by `make test-slow` only.
HOUR = [pytest.mark.slow, pytest.mark.timeout(4000)]


class Fleet:
    """A server and three workers with a web service."""

    def __init__(self, running: Cluster) -> None:
        self.cluster = running
        self.ports = {name: free_ports_for_replicas() for name in WORKERS}
        self.token = running.token(uses=len(WORKERS), args=["--allow-label", "zone"])
        self.workers = {name: self.start(name) for name in WORKERS}
        # This notes their incarnations, by which a later wait tells a new daemon from a killed one.
        running.wait_states(dict.fromkeys(WORKERS, "Ready"), within=PATIENCE)

    def start(self, name: str) -> Process:
        """Start a worker; one that was there before goes on as the same node."""
        ports, stop = f"services.ports={self.ports[name]}", "services.stop_timeout=30"
        args = ["--label", f"zone={name}", "--set", ports, "--set", stop]
        return self.cluster.start_worker(name, self.token, args)

    def declare(self, **keys: Any) -> Path:
        """Write the service file."""
        serve = [sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "${PORT_HTTP}"]
        declared = {
            "name": "web",
            "replicas": 3,
            "exec": serve,
            "ports": {"http": "auto"},
            "place": {"over": "zone"},
            "health": {"http": "/", "port": "http", "every": "200ms"},
            "update": {"healthy_for": "200ms", "max_failures": 0},
            "disconnect": {"lost_after": 0},
            **keys,
        }
        path = self.cluster.root / "web.json"
        path.write_text(json.dumps(declared))
        return path

    def replicas(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = self.cluster.get("/api/v1/services/web")["replicas"]
        return found

    def wait_healthy(self, count: int, *, apart_from: str = "") -> list[dict[str, Any]]:
        """Wait until `count` replicas are healthy and no other is left."""

        def look() -> list[dict[str, Any]]:
            found = self.replicas()
            are_good = all(
                one["state"] == "healthy" and one["node_name"] != apart_from for one in found
            )
            return found if len(found) == count and are_good else []

        return eventually(look, within=60, what=f"{count} healthy replicas: {self.replicas()}")


def answers(replica: dict[str, Any]) -> bool:
    with contextlib.suppress(httpx.HTTPError):
        address = f"http://127.0.0.1:{replica['ports']['http']}/"
        return httpx.get(address, timeout=PATIENCE, verify=NO_CAS).status_code == 200
    return False


def serving(replica: dict[str, Any]) -> int:
    """The process that listens on the replica's port."""
    port = replica["ports"]["http"]
    for connection in psutil.net_connections("tcp4"):
        if connection.status == "LISTEN" and connection.laddr.port == port and connection.pid:
            return int(connection.pid)
    raise AssertionError(f"nobody listens on {port}")


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    # A lease outlasts the restart of a daemon, on a busy machine too.
    with cluster(tmp_path, heartbeat_min_ttl=2, heartbeat_grace=8) as running:
        yield Fleet(running)


@pytest.mark.timing
def test_a_service_survives_killed_lost_and_stopped_workers(fleet: Fleet):
    zlayerd = fleet.cluster.cli
    web = fleet.declare(disconnect={"lost_after": "10s"})  # A daemon may be slow to start.
    said = zlayerd("service", "apply", "-f", str(web), "--wait", "--timeout", "60s")
    assert "3 wanted" in said
    replicas = fleet.wait_healthy(3)
    assert {one["node_name"] for one in replicas} == set(WORKERS), "spread over the zones"
    assert all(map(answers, replicas))

    # The daemon dies: its replica goes on, and the next daemon adopts it.
    (of_a,) = (one for one in replicas if one["node_name"] == "a")
    before = serving(of_a)
    fleet.workers["a"].kill()
    assert answers(of_a)
    fleet.workers["a"] = fleet.start("a")
    fleet.cluster.wait_states({"a": "Ready"}, within=60)
    assert {one["fence"] for one in fleet.wait_healthy(3)} == {one["fence"] for one in replicas}
    assert serving(of_a) == before

    # One that is told to make room for its successor leaves its replicas, too.
    fleet.workers["a"].signal(signal.SIGUSR2)
    assert fleet.workers["a"].wait(30) == 0
    assert answers(of_a)
    fleet.workers["a"] = fleet.start("a")
    fleet.cluster.wait_states({"a": "Ready"}, within=60)
    assert serving(of_a) == before

    # The whole machine is lost: what ran there runs elsewhere.
    fleet.workers["b"].kill()
    (guard,) = guards(fleet.cluster.root / "b")
    guard.kill()
    moved = fleet.wait_healthy(3, apart_from="b")
    assert all(map(answers, moved))

    # A stop moves what runs first, and leaves no process behind.
    assert fleet.workers["c"].terminate() == 0
    assert guards(fleet.cluster.root / "c") == []
    left = fleet.wait_healthy(3, apart_from="c")
    assert {one["node_name"] for one in left} == {"a"}
    assert all(map(answers, left))


def test_a_version_that_does_not_serve_is_rolled_back(fleet: Fleet):
    zlayerd = fleet.cluster.cli
    zlayerd("service", "apply", "-f", str(fleet.declare()), "--wait", "--timeout", "60s")
    before = fleet.wait_healthy(3)
    broken = fleet.declare(
        exec=["/bin/sh", "-c", "echo no such table; exec sleep 1000"],
        update={"healthy_within": "8s", "max_failures": 0},
    )
    done = fleet.cluster.cli_result("service", "apply", "-f", str(broken), "--wait")
    assert done.returncode == 3, done
    assert "rolled back" in done.stdout + done.stderr
    assert {one["fence"] for one in fleet.wait_healthy(3)} == {one["fence"] for one in before}
    # What failed runs nowhere any more, and its output says why.
    assert "no such table" in zlayerd("service", "logs", "web", "--previous")
    assert "no such table" not in zlayerd("service", "logs", "web")
    # The file is reverted: all is as declared again, without a restart.
    assert fleet.cluster.get("/api/v1/services/web")["verdict"]["health"] == "failed"
    zlayerd("apply", "-f", str(fleet.declare()), "--wait")
    shown = fleet.cluster.get("/api/v1/services/web")
    assert (shown["verdict"]["health"], shown["phase"], shown["version"]) == ("ok", "done", 1)
    assert {one["fence"] for one in fleet.wait_healthy(3)} == {one["fence"] for one in before}
    # What fits nowhere says why, node by node.
    big = fleet.declare(name="big", resources={"memory": "900TiB"})
    zlayerd("service", "apply", "-f", str(big))
    why = zlayerd("service", "ps", "big", "--why")
    assert why.count("memory: wants 900 TiB") >= len(WORKERS), why
    zlayerd("service", "rm", "web", "-y")
    eventually(
        lambda: [one["name"] for one in fleet.cluster.get("/api/v1/services")["items"]] == ["big"],
        within=60,
        what=lambda: f"the service is gone: {fleet.cluster.get('/api/v1/services/web')}",
    )
    assert not any(map(answers, before))


def test_updates_and_moves_keep_the_spread_without_room_to_spare(fleet: Fleet):
    zlayerd = fleet.cluster.cli

    def apply(number: int, **keys: Any) -> str:
        path = fleet.declare(exec=["sleep", "1000"], health=None, env={"N": str(number)}, **keys)
        done = fleet.cluster.cli_result("service", "apply", "-f", str(path), "--wait")
        assert done.returncode == 0, done
        return done.stderr

    def nodes() -> list[str]:
        return [one["node_name"] for one in fleet.replicas()]

    apply(1)
    before = nodes()
    assert "stop_first" not in apply(2)
    assert nodes() == before
    said = apply(3, place={"max_per_node": 1})
    assert "order: stop_first, because there is no room for a new replica beside web.0" in said
    assert nodes() == before

    apply(4, update={"healthy_for": "2s", "parallel": 3})
    zlayerd("node", "drain", "c", "--force")
    zlayerd("node", "undrain", "c")
    fleet.wait_healthy(3, apart_from="c")
    assert "1 to move" in zlayerd("service", "rebalance", "web", "--wait")
    assert sorted(nodes()) == list(WORKERS)


def test_a_per_node_service_follows_labels_and_drains(fleet: Fleet):
    zlayerd = fleet.cluster.cli
    agent = fleet.declare(kind="per_node", replicas=None, select="zone in (a,b,c)", place={})
    assert "3 wanted" in zlayerd("service", "apply", "-f", str(agent), "--wait")
    zlayerd("node", "label", "b", "zone=x")
    fleet.wait_healthy(2, apart_from="b")
    zlayerd("node", "drain", "c", "--force", "--reason", "disk 2 fails")
    assert [one["node_name"] for one in fleet.wait_healthy(1)] == ["a"]
    assert "drained by force by admin: disk 2 fails" in zlayerd("node", "ls")
    (told,) = (one for one in fleet.cluster.events() if one["kind"] == "drain_started")
    assert (told["actor"], told["detail"]) == ("admin", "at once: disk 2 fails")


@pytest.mark.parametrize("seconds", [8, pytest.param(3600, marks=HOUR)])
def test_replicas_keep_running_without_a_server_and_none_restarts_when_it_returns(
    fleet: Fleet, seconds: float
):
    running = fleet.cluster
    running.cli("service", "apply", "-f", str(fleet.declare()), "--wait", "--timeout", "60s")
    before = fleet.wait_healthy(3)
    processes = [serving(one) for one in before]
    assert running.server is not None
    running.server.kill()
    # Longer than any lease: this is what is tested.
    time.sleep(seconds)
    assert [serving(one) for one in before] == processes
    running.start_server()
    running.wait_states(dict.fromkeys(WORKERS, "Ready"), within=60)
    assert {one["fence"] for one in fleet.wait_healthy(3)} == {one["fence"] for one in before}
    assert [serving(one) for one in before] == processes


@pytest.mark.timing
def test_an_update_survives_a_power_cut_that_outlasts_its_deadline(fleet: Fleet):
    healthy_within = 10
    keys = {
        "replicas": 1,
        "place": {"affinity": "pin"},
        "disconnect": {"lost_after": "1h"},
        "update": {"healthy_for": "200ms", "healthy_within": healthy_within, "max_failures": 0},
    }
    fleet.cluster.cli("service", "apply", "-f", str(fleet.declare(**keys)), "--wait")
    (old,) = fleet.wait_healthy(1)
    node = old["node_name"]

    gate = fleet.cluster.root / "gate"
    script = 'until [ -e "$0" ]; do sleep 0.1; done; exec "$@"'
    serve = [sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "${PORT_HTTP}"]
    gated = fleet.declare(exec=["sh", "-c", script, str(gate), *serve], **keys)
    fleet.cluster.cli("service", "apply", "-f", str(gated))
    eventually(lambda: len(fleet.replicas()) == 2, within=PATIENCE, what="the new replica")

    fleet.workers[node].kill()
    for guard in guards(fleet.cluster.root / node):
        guard.kill()
    fleet.cluster.wait_states({node: "Unreachable"}, within=60)
    time.sleep(healthy_within + 1)
    gate.touch()
    fleet.workers[node] = fleet.start(node)
    fleet.cluster.wait_states({node: "Ready"}, within=60)

    (new,) = fleet.wait_healthy(1)
    assert new["version"] == old["version"] + 1
    assert answers(new)

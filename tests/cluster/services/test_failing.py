"""Programs that fail, and work that waits, on real workers. The simulator checks the times."""

import json
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.harness import Cluster, cluster, eventually
from tests.ports import free_port

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: Quick restarts: a crash loop is then known after its least time, and nothing else waits.
QUICK = {"restart": {"delay": "200ms", "factor": 1}, "update": {"healthy_for": "200ms"}}
SLEEP = ["sleep", "600"]
#: A program without a probe is healthy until its exit is reported, which a busy worker does late.
OUTLASTS_A_STALL = {"healthy_for": "8s"}


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("failing")) as found:
        for name in "ab":
            token = found.token(args=["--allow-label", "name"])
            found.start_worker(name, token, ["--label", f"name={name}"])
        found.wait_placeable("a", "b", within=60)
        yield found


def apply(running: Cluster, name: str, *args: str, **keys: Any) -> subprocess.CompletedProcess[str]:
    path = running.root / f"{name}.json"
    path.write_text(json.dumps({"name": name, **QUICK, **keys}))
    return running.cli_result("service", "apply", "-f", str(path), *args)


def wait(running: Cluster, name: str, check: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
    def look() -> dict[str, Any]:
        found: dict[str, Any] = running.get(f"/api/v1/services/{name}")
        return found if check(found) else {}

    return eventually(look, within=90, what=lambda: str(running.get(f"/api/v1/services/{name}")))


def healthy_on(service: dict[str, Any]) -> list[str]:
    return [one["node_name"] for one in service["replicas"] if one["state"] == "healthy"]


def test_a_fixed_port_keeps_its_node_through_an_update_and_a_rollback(running: Cluster):
    keys: dict[str, Any] = {"ports": {"http": free_port()}}
    nodes = []
    for number in ("1", "2"):
        done = apply(running, "edge", "--wait", exec=SLEEP, env={"N": number}, **keys)
        assert done.returncode == 0, done.stderr
        nodes += healthy_on(running.get("/api/v1/services/edge"))
    assert nodes[0] == nodes[1]

    # It is tried on the other node too, since only the first might lack the program.
    failed = apply(running, "edge", "--wait", "--timeout", "90s", exec=["no-such-program"], **keys)
    assert failed.returncode == 3, failed.stderr
    service = wait(running, "edge", lambda found: found["phase"] == "rolled_back")
    other = "b" if nodes[0] == "a" else "a"
    assert f"edge.0 on node {other}: could not start: " in service["message"]
    assert healthy_on(service) == nodes[:1]


def test_applying_the_same_file_does_not_clear_a_failed_restart(running: Cluster):
    broken = running.root / "broken"
    script = ["sh", "-c", f"[ -e {broken} ] && exit 1; exec sleep 600"]
    keys: dict[str, Any] = {"exec": script, "update": OUTLASTS_A_STALL}
    assert apply(running, "fragile", "--wait", **keys).returncode == 0
    broken.touch()
    failed = running.cli_result("service", "restart", "fragile", "--wait", "--timeout", "90s")
    assert failed.returncode == 3, failed.stderr
    wait(running, "fragile", lambda found: found["phase"] == "rolled_back")
    assert apply(running, "fragile", **keys).returncode == 0
    assert running.get("/api/v1/services/fragile")["phase"] == "rolled_back"


def test_a_crashing_first_version_fails_the_wait_and_recovers_once_its_database_is_up(
    running: Cluster,
):
    database = running.root / "database"
    script = ["sh", "-c", f"[ -e {database} ] && exec sleep 600; exit 1"]
    update = OUTLASTS_A_STALL
    failed = apply(running, "api", "--wait", "--timeout", "90s", exec=script, update=update)
    assert failed.returncode == 3, failed.stderr
    assert "exit code 1" in failed.stderr
    assert "is still being restarted" in failed.stderr
    database.touch()
    wait(running, "api", lambda found: found["phase"] == "done" and found["ready"] == 1)


def test_a_replica_leaves_the_node_on_which_only_it_fails(running: Cluster):
    broken = running.nodes()["b"]["id"]
    script = ["sh", "-c", f'[ "$ZLAYER_NODE_ID" != {broken} ] && exec sleep 600; exit 1']
    done = apply(running, "pair", exec=script, replicas=2, update={"healthy_for": "2s"})
    assert done.returncode == 0, done.stderr
    wait(running, "pair", lambda found: found["phase"] == "done" and healthy_on(found) == ["a"] * 2)


def test_the_wait_reason_names_the_ports_holder_in_the_same_words_everywhere(running: Cluster):
    port = free_port()
    keys: dict[str, Any] = {"exec": SLEEP, "ports": {"http": port}, "select": "name=b"}
    assert apply(running, "holder", **keys).returncode == 0
    reason = f"waiting for room: node b: port {port} is in use, held by service holder"
    assert reason in apply(running, "second", "--dry-run", **keys).stderr
    assert reason in apply(running, "second", **keys).stderr
    assert running.get("/api/v1/services/second")["message"] == reason
    assert "held by service holder" in running.cli("service", "ps", "second", "--why")

    answer = running.client.put("/api/v1/jobs/third", json=keys).json()
    assert answer["notes"] == [reason]
    assert answer["reasons"][0]["node_name"] == "b"
    assert running.get("/api/v1/jobs/third")["run"]["message"] == reason

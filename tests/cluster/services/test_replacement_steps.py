"""The leader is killed in each step of a replacement, and its successor carries on from there."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.support.gated_services import GatedServices
from tests.harness import Cluster, cluster, eventually
from tests.patience import PATIENCE
from tests.ports import free_ports_for_replicas

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


@pytest.fixture
def running(tmp_path: Path) -> Iterator[Cluster]:
    """A cluster with the workers `a` and `b`, of which `b` is cordoned."""
    with cluster(tmp_path) as started:
        for name in "ab":
            ports = ["--set", f"services.ports={free_ports_for_replicas()}"]
            started.start_worker(name, started.token(), ports)
        started.wait_placeable("a", "b", within=PATIENCE)
        started.cli("node", "cordon", "b")
        yield started


def kill_leader(running: Cluster) -> None:
    assert running.server is not None
    running.server.kill()
    running.start_server()


def waits_of(running: Cluster, service: str) -> str:
    return running.cli_result("service", "ps", service).stderr


def test_a_failed_move_returns_to_its_node(running: Cluster) -> None:
    services = GatedServices(running)
    services.declare("billing", singleton=True)
    services.wait_done("billing")
    running.cli("node", "uncordon", "b")
    services.set("hold-stops")
    services.set("hold-starts")
    running.cli("node", "drain", "a", "--keep-serving", "--detach")

    services.wait_for("billing", (1, "a", "stopping"))
    kill_leader(running)
    services.clear("hold-stops")

    services.wait_for("billing", (1, "b", "starting"))
    kill_leader(running)
    (successor,) = services.document("billing")["replicas"]
    services.set(f"fail.{successor['fence']}")
    services.clear("hold-starts")

    def has_returned() -> bool:
        return [item["node_name"] for item in services.document("billing")["replicas"]] == ["a"]

    eventually(has_returned, within=PATIENCE, what="the return")
    kill_leader(running)

    services.wait_for("billing", (1, "a", "healthy"))
    eventually(
        lambda: "which failed on node b" in waits_of(running, "billing"),
        within=PATIENCE,
        what="the reason why the drain waits",
    )
    assert services.starts("billing") == 3


def test_an_old_replica_runs_until_its_dependant_has_followed(running: Cluster) -> None:
    services = GatedServices(running)
    services.declare("db", ports={"sql": "auto"})
    services.declare("app", needs=["db"])
    services.wait_done("app")
    services.set("hold-starts.app")
    services.declare("db", ports={"sql": "auto"}, env={"RELEASE": "2"})

    services.wait_for("app", (1, "a", "healthy"), (1, "a", "starting"))
    kill_leader(running)
    eventually(
        lambda: "app to restart with the new address" in waits_of(running, "db"),
        within=PATIENCE,
        what="the wait for the dependant",
    )
    services.wait_for("db", (1, "a", "healthy"), (2, "a", "healthy"))
    services.clear("hold-starts.app")

    services.wait_for("db", (2, "a", "healthy"))
    services.wait_for("app", (1, "a", "healthy"))
    assert (services.starts("db"), services.starts("app")) == (2, 2)

"""Enrolment and liveness with one server, twenty real workers and one token."""

import signal
from pathlib import Path

import pytest

from tests.harness import Cluster, cluster, event_kinds, eventually, ordered
from tests.patience import PATIENCE

pytestmark = pytest.mark.cluster

#: Seconds. The grace outlasts a stall of a live worker, and the tests wait for it to end.
TTL, GRACE = 2, 8
WORKERS = 20


@pytest.fixture
def running(tmp_path: Path):
    with cluster(tmp_path, heartbeat_min_ttl=TTL, heartbeat_grace=GRACE) as cluster_:
        yield cluster_


@pytest.fixture
def patient(tmp_path: Path):
    """A cluster whose leases outlast the pauses of a busy machine."""
    with cluster(tmp_path) as cluster_:
        yield cluster_


def start_workers(running: Cluster, count: int) -> dict[str, object]:
    token = running.token(uses=count)
    workers = {f"w{i:02d}": running.start_worker(f"w{i:02d}", token) for i in range(count)}
    running.wait_states(dict.fromkeys(workers, "Ready"), within=60)
    return workers


@pytest.mark.timeout(300)
def test_twenty_workers_enrol_and_only_the_five_killed_ones_expire(running: Cluster):
    token = running.token(uses=WORKERS)
    names = [f"w{i:02d}" for i in range(WORKERS)]
    workers = {name: running.start_worker(name, token) for name in names}
    running.wait_states(dict.fromkeys(names, "Ready"), within=90)

    # The 21st is refused, with a reason, and becomes nothing.
    extra = running.start_worker("w20", token)
    assert extra.wait(within=PATIENCE) == 5, extra.text()
    assert "no uses left" in extra.text()
    assert "w20" not in running.nodes()

    # Five die: Suspect by the loss of the connection, Unreachable by the end of the lease; the
    # others stay Ready. Events are kept, so that none is missed however slow this machine is.
    revision = running.revision()
    dead, alive = names[:5], names[5:]
    for name in dead:
        workers[name].popen.kill()
    running.wait_states(dict.fromkeys(dead, "Unreachable"), within=TTL + GRACE + PATIENCE)
    events = ordered(running.events(revision))
    assert {e["node_name"] for e in events} == set(dead)
    for name in dead:
        happened = [(e["kind"], e["reason"]) for e in events if e["node_name"] == name]
        assert happened == [("suspect", "connection_lost"), ("unreachable", "lease_expired")]

    # The server is killed and started again: nothing is lost and nobody is marked down.
    ids = {name: node["id"] for name, node in running.nodes().items()}
    events_before = running.events()
    revision = running.revision()
    running.server.kill()
    running.start_server()
    assert {name: node["id"] for name, node in running.nodes().items()} == ids
    assert running.events()[: len(events_before)] == events_before
    eventually(
        lambda: running.status()["workers"]["connected"] == len(alive),
        within=PATIENCE,
        what="the live workers are connected again",
    )
    running.wait_states(dict.fromkeys(alive, "Ready"), within=PATIENCE)
    after = [e for e in running.events(revision) if e["node_name"] in alive]
    assert not [e for e in after if e["kind"] in ("unreachable", "left", "removed")], after

    # The used-up token still is.
    again = running.start_worker("w21", token)
    assert again.wait(within=PATIENCE) == 5
    assert "no uses left" in again.text()


@pytest.mark.timeout(300)
def test_a_stopped_worker_expires_and_recovers_with_the_same_id(running: Cluster):
    workers = start_workers(running, 3)
    before = running.nodes()["w00"]
    revision = running.revision()
    workers["w00"].signal(signal.SIGSTOP)
    running.wait_states({"w00": "Unreachable"}, within=TTL + TTL + GRACE + PATIENCE)
    workers["w00"].signal(signal.SIGCONT)
    running.wait_states({"w00": "Ready"}, within=PATIENCE)
    assert running.nodes()["w00"]["id"] == before["id"]
    assert event_kinds(running.events(revision), "w01") == []


@pytest.mark.timeout(300)
def test_a_worker_leaves_on_sigterm_and_restarts_without_a_token(patient: Cluster):
    workers = start_workers(patient, 2)
    node_id = patient.nodes()["w00"]["id"]
    revision = patient.revision()
    assert workers["w00"].terminate() == 0
    patient.wait_states({"w00": "Left"}, within=PATIENCE)
    assert event_kinds(patient.events(revision), "w00") == ["left"]

    patient.start_worker("w00", None)
    patient.wait_states({"w00": "Ready"}, within=PATIENCE)
    assert patient.nodes()["w00"]["id"] == node_id
    assert event_kinds(patient.events(revision), "w00") == ["left", "joined"]


@pytest.mark.timeout(300)
def test_a_removed_node_is_cut_off_and_stays_out(patient: Cluster):
    workers = start_workers(patient, 2)
    node = patient.nodes()["w00"]
    patient.cli("node", "remove", str(node["id"]), "--yes")
    assert "w00" not in patient.nodes()
    eventually(
        lambda: patient.status()["workers"]["connected"] == 1,
        within=PATIENCE,
        what="the removed worker's connection is closed",
    )
    assert workers["w00"].wait(within=PATIENCE) == 5, workers["w00"].text()

    again = patient.start_worker("w00", None)
    assert again.wait(within=PATIENCE) == 5, again.text()
    assert "w00" not in patient.nodes()
    assert patient.states()["w01"] == "Ready"

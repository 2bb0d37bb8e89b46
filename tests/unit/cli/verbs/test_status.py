"""`zlayerd status`, and when `--check` says that something is wrong."""

import json
from types import SimpleNamespace

import pytest
import yaml

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.fake_state import server_view
from tests.unit.cli.running import Zlayerd
from tests.unit.core_views import health_view
from zlayer_native.errors import NoLeader


def test_at_a_glance(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.add_node(1000, "w00")
    cluster.state.add_node(1001, "w01", "Draining")
    cluster.state.health = health_view()
    facts = dict(zlayerd("status").rows)
    assert facts["health"] == "ok"
    assert facts["server"] == "1 (leader, term 3), version 0.1.0, up 2h5m"
    assert facts["workers"] == "2, 2 connected"
    assert facts["states"] == "1 Ready, 1 Draining"
    assert facts["heartbeats"] == "2/s, at most 50/s"
    assert facts["servers"] == "1 of 1 reachable, 1 needed; leader: 1"
    assert facts["commit"] == "p50 0.4ms, p99 1.2ms"
    assert facts["fsync"] == "p50 0.3ms, p99 0.9ms"


def test_the_leaders_verdict_alone_decides(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.services.add("web", ready=0)
    cluster.state.health = health_view()
    assert zlayerd("status", "--check").err == ""
    verdict = {"health": "failed", "reason": "run 6: exit code 1", "alarm": True}
    findings = [{"kind": "job", "id": None, "name": "nightly", "verdict": verdict}]
    cluster.state.health = health_view("degraded", "job nightly failed", findings=findings)
    done = zlayerd("status", "--check", code=3)
    assert done.err == "degraded: job nightly failed\n"
    assert dict(done.rows)["alarm"] == "job nightly: failed: run 6: exit code 1"


def test_ok_is_never_shown_beside_a_suspect_node(
    zlayerd: Zlayerd, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.state.add_node(1000, "w00", "Suspect")
    cluster.state.health = health_view()
    assert zlayerd("status", "--check", code=3).err == "degraded: 1 Suspect\n"
    read_status = cluster.state.status

    def connect_after_the_read() -> object:
        status = read_status()
        cluster.state.add_node(1000, "w00")
        return status

    monkeypatch.setattr(cluster.state, "status", connect_after_the_read)
    facts = dict(zlayerd("status", "--check").rows)
    assert (facts["health"], facts["states"]) == ("ok", "1 Ready")


def test_wait_lets_a_new_node_connect(
    zlayerd: Zlayerd, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.state.add_node(1, "own", "Suspect", reason="enrolled")
    cluster.state.health = health_view()
    monkeypatch.setattr(
        "zlayer_native.cli.verbs.status.time",
        SimpleNamespace(monotonic=lambda: 0, sleep=lambda _: cluster.state.add_node(1, "own")),
    )
    assert dict(zlayerd("status").rows)["health"] == "degraded: 1 Suspect"
    assert dict(zlayerd("status", "--wait", "60s", "--check").rows)["health"] == "ok"


def test_tables_count_the_replicas_that_serve(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.state.services.add("web", wanted=1, ready=1, serving=0)
    assert zlayerd("service", "ls").rows[1][2:4] == ["degraded", "0/1"]


def test_a_follower_says_what_it_does_not_know(
    zlayerd: Zlayerd, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.state.add_node(1000, "w00")
    follower = {**cluster.state.status(), "role": "follower", "consistency": "stale"}
    monkeypatch.setattr(cluster.state, "status", lambda: follower)
    cluster.state.health = health_view(by_leader=False)
    facts = dict(zlayerd("status").rows)
    assert facts["workers"] == "1"
    assert facts["heartbeats"] == facts["ttl"] == "not known here; ask the leader"
    told = "not checked: whether lease expiry is held; ask the leader, server 1\n"
    assert zlayerd("status", "--check").err == told


def test_a_quorum_at_a_glance(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    servers = cluster.state.servers
    servers["items"] = [
        server_view(1, 90),
        server_view(2, None),
        server_view(3, 2500),
        server_view(4, 10, voter=False),
    ]
    servers["leader"] = 2
    down = {"health": "down", "reason": "does not answer", "alarm": True}
    silent = [{"kind": "server", "id": 3, "name": "three", "verdict": down}]
    cluster.state.health = health_view("degraded", "server 3 does not answer", servers=silent)
    done = zlayerd("status", "--check", code=3)
    said = "2 of 3 reachable, 2 needed; leader: 2; non-voters: 1"
    assert dict(done.rows)["servers"] == said
    assert done.err == "degraded: server 3 does not answer\n"
    servers["joining"] = [{"id": 5, "raft_addr": "10.0.0.5:3671"}]
    assert "server 5 has enrolled" in zlayerd("raft", "peers").err
    del servers["joining"]
    servers["leader"] = None
    cluster.state.health = health_view("down", "there is no leader", by_leader=False)
    done = zlayerd("status", "--check", code=3)
    assert dict(done.rows)["servers"] == "no leader: an election needs 2 of 3 servers"
    assert done.err == "down: there is no leader\n"
    assert dict(done.rows)["health"] == "down: there is no leader"
    assert json.loads(zlayerd("status", "-o", "json").out)["degraded"] == ["no server leads"]


@pytest.mark.parametrize("form", ["json", "yaml"])
def test_documents_are_the_apis_own(zlayerd: Zlayerd, cluster: FakeCluster, form: str) -> None:
    read = {"json": json.loads, "yaml": yaml.safe_load}[form]
    health = cluster.state.health = health_view()
    whole = {**cluster.state.status(), "servers": cluster.state.servers, "degraded": []}
    whole |= {"health": health, "verdict": health["verdict"]}
    assert read(zlayerd("status", "-o", form).out) == whole


@pytest.mark.parametrize("state", ["Ready", "Draining", "Left"])
def test_check_passes_silently_on_a_healthy_cluster(
    zlayerd: Zlayerd, cluster: FakeCluster, state: str
) -> None:
    cluster.state.add_node(1000, "w00", state)
    assert zlayerd("status", "--check").err == ""


@pytest.mark.parametrize("state", ["Suspect", "Unreachable"])
def test_check_exits_3_for_a_node_that_is_not_well(
    zlayerd: Zlayerd, cluster: FakeCluster, state: str
) -> None:
    cluster.state.add_node(1000, "w00", state)
    done = zlayerd("status", "--check", "-o", "json", code=3)
    assert done.err == f"degraded: 1 {state}\n"
    assert json.loads(done.out)["workers"][state] == 1
    assert dict(zlayerd("status").rows)["health"] == f"degraded: 1 {state}"


def test_a_wrong_clock_is_shown(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    servers = [{"id": id, "skew_ms": skew, "rtt_ms": 1} for id, skew in ((1, 4), (2, -12))]
    cluster.state.clock["servers"] = servers
    assert dict(zlayerd("status").rows)["clocks"] == "within 12ms of each other"
    servers.append({"id": 3, "skew_ms": 172_800_000, "rtt_ms": 1})
    assert dict(zlayerd("status").rows)["clocks"] == "wrong: server 3 by +2d"
    servers[2]["skew_ms"] = -10_800_000
    assert dict(zlayerd("status").rows)["clocks"] == "wrong: server 3 by -3h"
    servers.pop()
    cluster.state.clock["agreed"] = False
    shown = dict(zlayerd("status").rows)["clocks"]
    assert shown == "no majority of the servers' clocks agrees"


def test_check_exits_3_while_the_server_is_not_ready(
    zlayerd: Zlayerd, cluster: FakeCluster
) -> None:
    cluster.state.is_ready = False
    assert zlayerd("status", "--check", code=3).err == "degraded: the server is not ready\n"


def test_check_exits_6_when_nothing_answers(zlayerd: Zlayerd, cluster: FakeCluster) -> None:
    cluster.stop()
    done = zlayerd("status", "--check", code=6)
    assert "connection refused" in done.err
    assert "hint: is `zlayerd server` running there?" in done.err


def test_wait_lasts_until_the_leader_answers(
    zlayerd: Zlayerd, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    ask, refusals = cluster.state.services.ask, [NoLeader("an election")] * 2

    def refuse_at_first(request):
        if refusals:
            raise refusals.pop()
        return ask(request)

    monkeypatch.setattr(cluster.state.services, "ask", refuse_at_first)
    cluster.state.health = health_view()
    assert dict(zlayerd("status", "--wait", "60s").rows)["health"] == "ok"
    assert not refusals

"""The blocking API behaves like the asynchronous API."""

import asyncio
import contextlib
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.clusters import MODES, configs
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.errors import LockLost, LockTimeout, NodeNotFound, NotSupported, RevisionMismatch


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[blocking.Cluster]:
    (config,) = configs("single-node", tmp_path)
    with blocking.Cluster.open(config) as found:
        found.wait_ready(PATIENCE)
        yield found


@pytest.fixture(params=MODES)
def clusters(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[blocking.Cluster]]:
    with contextlib.ExitStack() as exits:
        opened = [blocking.Cluster.open(config) for config in configs(request.param, tmp_path)]
        yield [exits.enter_context(cluster) for cluster in opened]


def _wait_leader(clusters: list[blocking.Cluster]) -> None:
    """Wait until one acts as the leader, and all name it."""
    end = time.monotonic() + PATIENCE
    while time.monotonic() < end:
        named = {getattr(cluster.leader(), "id", None) for cluster in clusters}
        if named == {cluster.node_id for cluster in clusters if cluster.is_leader()}:
            return
        time.sleep(0.01)
    raise TimeoutError


def test_every_mode_leads_and_says_what_it_does_not_have(clusters: list[blocking.Cluster]) -> None:
    for cluster in clusters:
        cluster.wait_ready(PATIENCE)
    _wait_leader(clusters)
    first, last = clusters[0], clusters[-1]
    if first.mode == "static":
        with pytest.raises(NotSupported, match="locks"), first.lock("a"):
            pytest.fail("nobody can promise it")
        with pytest.raises(NotSupported, match="elections"):
            next(first.elect("a"))
        with pytest.raises(NotSupported, match="locks"):
            first.lock_holder("a")
        with pytest.raises(NotSupported, match="values"):
            first.values.get("a")
        return
    first.values.put("a", "1")
    assert [entry.value for entry in last.values.items()] == [b"1"]
    with last.lock("a"), pytest.raises(LockTimeout), first.lock("a", wait=0):
        pytest.fail("two hold it")
    assert first.lock_holder("free") is None
    for term in last.elect("a"):
        leader = first.election_leader("a")
        assert leader is not None
        assert (leader.fence, leader.waiters) == (term.fence, 0)
        break


def test_a_single_node_is_its_own_leader_and_only_node(cluster: blocking.Cluster) -> None:
    assert cluster.is_leader()
    leader = cluster.leader()
    assert leader is not None
    assert leader.id == cluster.node_id == 1
    nodes, events = cluster.watch_nodes()
    states = {node.id: node.state for node in nodes}
    while states != {1: "Ready"}:
        event = next(events)
        states[event.node.id] = event.node.state  # type: ignore[union-attr]
    assert [node.name for node in cluster.nodes()] == ["node-1"]
    assert cluster.node("node-1").id == 1
    with pytest.raises(NodeNotFound):
        cluster.node("node-2")


def test_a_service_with_an_artifact(cluster: blocking.Cluster, tmp_path: Path) -> None:
    (app := tmp_path / "app").mkdir()
    (app / "web.yaml").write_text("{name: web, artifact: ., exec: [a], replicas: 0}")
    (applied,) = cluster.apply(app)
    assert cluster.services.diff(app / "web.yaml") == ""
    assert cluster.services.apply(app / "web.yaml").version == applied.version
    before = cluster.services.get("web").revision
    cluster.services.rebalance("web", dry_run=True)
    assert cluster.services.get("web").revision == before


def test_values_are_put_listed_and_deleted(cluster: blocking.Cluster) -> None:
    revision = cluster.values.put("a", "1")
    with pytest.raises(RevisionMismatch):
        cluster.values.put("a", "2", if_revision=0)
    assert [entry.value for entry in cluster.values.items()] == [b"1"]
    assert cluster.values.delete("a") == revision
    assert cluster.values.get("a") is None


def test_locks_between_threads(cluster: blocking.Cluster) -> None:
    fences: list[int] = []

    def work() -> None:
        with cluster.lock("a", ttl=30) as lock:
            fences.append(lock.fence)

    threads = [threading.Thread(target=work) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(PATIENCE)
    assert len(fences) == 4
    assert fences == sorted(set(fences))
    with cluster.lock("a"), pytest.raises(LockTimeout), cluster.lock("a", wait=0):
        pytest.fail("two hold it")


def take_away(cluster: blocking.Cluster, name: str, fence: int) -> None:
    command = {"type": "release_locks", "items": [{"name": name, "fence": fence}]}
    core = cluster._cluster.core  # type: ignore[attr-defined]
    cluster._loop.run(core.propose(command))


def test_a_lost_lock_sets_its_event_and_raises_on_exit(cluster: blocking.Cluster) -> None:
    def lose_it() -> None:
        with cluster.lock("a", ttl=1) as lock:
            take_away(cluster, "a", lock.fence)
            assert lock.lost.wait(PATIENCE)

    with pytest.raises(LockLost):
        lose_it()
    fences = []
    for term in cluster.elect("reports", ttl=1):
        fences.append(term.fence)
        if len(fences) == 3:
            break
        if len(fences) == 1:
            take_away(cluster, "elect/reports", term.fence)
            assert term.lost.wait(PATIENCE)
    assert fences == sorted(set(fences))


async def test_the_blocking_api_works_beside_a_running_loop(tmp_path: Path) -> None:
    (config,) = configs("single-node", tmp_path)

    def use() -> bytes | None:
        with blocking.Cluster.open(config) as cluster:
            cluster.values.put("a", "1")
            entry = cluster.values.get("a")
            return None if entry is None else entry.value

    assert await asyncio.to_thread(use) == b"1"

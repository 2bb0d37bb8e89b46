"""Data that is missing or found, in the modes in which servers run replicas themselves."""

import shutil
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.inside.single_node import SingleNode
from tests.cluster.services.counting_service import KEYS
from tests.cluster.support.servers import OneServer, Servers
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import end_guards, eventually, placeable
from tests.patience import LONG_PATIENCE, PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

SERVICE = {"name": "db", **KEYS, "update": {"healthy_for": "0s"}}
VOLUME = "/api/v1/volumes/db.0.data"


class RaftNodes(Servers):
    def cluster_block(self, server: OneServer) -> dict[str, Any]:
        return {"mode": "raft", "node_id": server.node_id, "peers": [one.peer for one in self.all]}


def folder(node: OneServer) -> Path:
    return node.data / "services/work/volumes/db.0"


def wait_for_start(node: OneServer, number: int) -> None:
    starts = folder(node) / "data/starts"
    eventually(
        lambda: starts.exists() and starts.read_text() == "\n" * number,
        within=PATIENCE,
        what=lambda: f"start {number}: {node.client.get('/api/v1/services/db').text}",
    )


def wait_for_reason(node: OneServer, text: str) -> None:
    def verdict() -> Any:
        return node.client.get("/api/v1/services/db").json().get("verdict", {"reason": ""})

    eventually(lambda: text in verdict()["reason"], within=PATIENCE, what=lambda: str(verdict()))
    assert verdict()["health"] != "ok"


def ask(node: OneServer, method: str, path: str, **options: Any) -> Any:
    return node.client.request(method, path, timeout=LONG_PATIENCE, **options)


def follow(node: OneServer, verb: str, *more: str, **filled: str) -> Any:
    """Runs a piece of the service's advice as it is printed, and returns it."""

    def advised() -> Any:
        verdict = node.client.get("/api/v1/services/db").json().get("verdict", {})
        return next((one for one in verdict.get("advice", ()) if one["verb"] == verb), None)

    advice = eventually(advised, within=PATIENCE, what=verb)
    done = node.cli(*(filled.get(word, word) for word in advice["command"].split()[1:]), *more)
    assert done.returncode == 0, done.stderr
    return advice


def replace_disk(nodes: Servers, node: OneServer, saved: Path) -> None:
    node.kill()
    end_guards(node.root)
    folder(node).rename(saved)
    shutil.rmtree(node.data / "services")
    nodes.restart(node)


@pytest.mark.parametrize("mode", ["static", pytest.param("raft", marks=pytest.mark.slow)])
def test_a_volume_moves_is_lost_and_is_found_on_two_nodes(mode: str, tmp_path: Path) -> None:
    nodes = StaticNodes(tmp_path, 2, threshold=60) if mode == "static" else RaftNodes(tmp_path, 3)
    with closing(nodes):
        nodes.form()
        first, second = nodes.all[:2]

        def can_all_run_replicas() -> bool:
            views = (one.get("/api/v1/cluster/nodes")["items"] for one in nodes.all)
            return all(len(placeable(view)) == len(nodes.all) for view in views)

        eventually(can_all_run_replicas, within=PATIENCE, what="all nodes know all inventories")
        assert ask(second, "PUT", "/api/v1/services/db", json=SERVICE).is_success
        here = eventually(
            lambda: second.client.get(VOLUME).json().get("node_id"),
            within=PATIENCE,
            what="a volume",
        )
        source, target = nodes[here], second if here == first.node_id else first
        wait_for_start(source, 1)
        moved = ask(second, "POST", f"{VOLUME}/move", json={"to": str(target.node_id)})
        assert moved.is_success, moved.text
        wait_for_start(target, 2)
        assert not folder(source).exists()
        if mode == "raft":
            refused = ask(source, "DELETE", f"/api/v1/raft/peers/{target.node_id}")
            assert "has the volumes db.0.data" in refused.text

        replace_disk(nodes, target, saved := tmp_path / "saved")
        wait_for_reason(source, "volume db.0.data is missing on node")
        assert not folder(target).exists()
        for node in (source, target):  # Somebody copies the files back, without their identity.
            shutil.copytree(saved / "data", folder(node) / "data")
        assert ask(source, "DELETE", f"{VOLUME}?node=nobody").status_code == 404
        source.kill()
        nodes.restart(source)

        def found() -> bool:
            return len(second.client.get("/api/v1/volumes").json().get("found", ())) == 2

        eventually(found, within=PATIENCE, what="both copies are found")
        (skipped,) = ask(second, "POST", "/api/v1/cluster/volumes/adopt").json()["skipped"]
        assert "all have data of volume db.0.data" in skipped["why"]
        chosen = int(follow(source, "volume_adopt")["argument"])
        wait_for_start(nodes[chosen], 3)
        other = source if chosen == target.node_id else target
        assert (
            other.cli("volume", "rm", "db.0.data", "--node", str(other.node_id), "--yes").returncode
            == 0
        )
        assert not folder(other).exists()


@pytest.mark.slow
def test_a_lost_server_with_a_volume_is_removed_only_by_name(tmp_path: Path) -> None:
    with closing(RaftNodes(tmp_path, 3)) as nodes:
        leader = nodes.form()
        lost, spare = nodes.others(leader)
        assert ask(leader, "PUT", "/api/v1/services/db", json=SERVICE).is_success
        eventually(
            lambda: leader.client.get(VOLUME).json().get("node_id"),
            within=PATIENCE,
            what="a volume",
        )
        if (here := leader.get(VOLUME)["node_id"]) != lost.node_id:
            wait_for_start(nodes[here], 1)
            assert ask(leader, "POST", f"{VOLUME}/move", json={"to": str(lost.node_id)}).is_success
        wait_for_start(lost, starts := 1 if here == lost.node_id else 2)
        archive = str(tmp_path / "tar")
        assert leader.cli("volume", "export", "db.0.data", "--file", archive).returncode == 0
        lost.kill()
        end_guards(lost.root)

        remove = ("raft", "remove", str(lost.node_id), "--yes")
        refused = leader.cli(*remove)
        assert refused.returncode == 1
        assert "db.0.data" in refused.stderr
        assert "--abandon-volumes" in refused.stderr
        done = leader.cli(*remove, "--abandon-volumes")
        assert done.returncode == 0, done.stderr
        wait_for_reason(leader, "which was removed")
        assert [folder(one).exists() for one in (lost, leader, spare)] == [True, False, False]
        follow(leader, "volume_import", "--yes", NODE=str(spare.node_id), ARCHIVE=archive)
        wait_for_start(spare, starts + 1)


def test_a_single_node_without_its_disk_waits_and_its_advice_works(
    tmp_path: Path,
) -> None:
    with closing(SingleNode(tmp_path, 1)) as nodes:
        node = nodes.form()
        assert ask(node, "PUT", "/api/v1/services/db", json=SERVICE).is_success
        wait_for_start(node, 1)
        replace_disk(nodes, node, tmp_path / "saved")
        wait_for_reason(node, "zlayerd volume rm --force db.0.data")
        assert "missing" in node.cli("volume", "ls").stdout
        assert "would start empty" in ask(node, "DELETE", VOLUME).text
        follow(node, "volume_discard", "--yes")
        wait_for_start(node, 1)

        assert (
            node.cli("volume", "export", "db.0.data", "--file", str(tmp_path / "tar")).returncode
            == 0
        )
        replace_disk(nodes, node, tmp_path / "saved again")
        follow(
            node, "volume_import", "--yes", NODE=str(node.node_id), ARCHIVE=str(tmp_path / "tar")
        )
        wait_for_start(node, 2)

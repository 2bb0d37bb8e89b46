"""Modes `single-node`, `raft` and `static` grow, shrink and are restored while services run."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.support.changing_members import Members
from tests.harness import end_guards, eventually
from tests.patience import PATIENCE


@pytest.fixture
def members(tmp_path: Path) -> Iterator[Members]:
    found = Members(tmp_path)
    yield found
    found.close()


def single_node(members: Members) -> set[int]:
    """Starts a single node with services; returns their processes."""
    members.set_up(1, "single-node")
    members.wait_nodes(1, [1])
    members.apply(1, 1)
    return members.pids()


def scale(members: Members, at: int, replicas: int) -> None:
    members.run(at, "service", "scale", f"web={replicas}")
    members.wait_running(replicas)


def test_a_single_node_grows_into_raft_and_a_removed_server_leaves_nothing(
    members: Members,
) -> None:
    running = single_node(members)
    refused = members[1].client.delete("/api/v1/cluster/nodes/1")
    assert "the only one" in refused.text
    members.reconfigure(1, "raft", [1, 2])
    members.wait_note(1, f"zlayerd raft add 2 --raft {members[2].raft}")
    members.set_up(2, "raft", [1, 2])
    members.raft_add(1, 2)
    members.wait_nodes(1, [1, 2])
    assert (members.notes(1), members.pids()) == ("", running)
    scale(members, 1, 2)
    members.wait_placed(1, [1, 2])

    refused = members[1].client.delete("/api/v1/cluster/nodes/2")
    assert "zlayerd raft remove 2" in refused.text
    members[1].client.delete("/api/v1/raft/peers/2").raise_for_status()
    eventually(lambda: not members[2].is_up, within=PATIENCE, what="the removed server ends")
    members.wait_nodes(1, [1])
    members.wait_placed(1, [1])
    members.wait_running(2)
    assert running < members.pids()


@pytest.mark.slow
def test_a_static_cluster_changes_one_node_at_a_time(members: Members) -> None:
    running = single_node(members)
    members.reconfigure(1, "static", [1, 2, 3])
    for node_id in (2, 3):
        members.set_up(node_id, "static", [1, 2, 3])
    members.wait_nodes(1, [1, 2, 3])
    assert members.pids() == running

    # Started too early: it waits for the lists of the others.
    members.set_up(4, "static", [1, 2, 3, 4])
    for node_id in (3, 1, 2):
        members.wait_note(4, "this node is not in cluster.peers")
        members.reconfigure(node_id, "static", [1, 2, 3, 4])
        if node_id == 3:
            members.wait_note(1, "cluster.peers differs on node 3")
            assert "a change of cluster.peers is under way" in members.run(1, "status")
    members.wait_nodes(1, [1, 2, 3, 4])
    assert members.pids() == running
    scale(members, 3, 4)
    members.wait_placed(1, [1, 2, 3, 4])

    # The leader is taken out of the lists while it runs the singleton.
    members.reconfigure(2, "static", [2, 3, 4])
    members.wait_note(1, "this node is not in cluster.peers of node 2")
    eventually(lambda: not running & members.pids(), within=PATIENCE, what="it stops its replicas")
    for node_id in (3, 4):
        members.reconfigure(node_id, "static", [2, 3, 4])
    members.wait_nodes(2, [2, 3, 4])
    members.wait_placed(4, [2, 3, 4])
    members.wait_running(4)

    # Two nodes at once: nothing is stopped, and nothing is changed.
    running = members.pids()
    members.reconfigure(4, "static", [2, 3, 4, 5, 6])
    members.wait_note(2, "differs by more than one node")
    assert members[2].cli("service", "scale", "web=5").returncode != 0
    members.reconfigure(4, "static", [2, 3, 4])
    eventually(lambda: not members.notes(2), within=PATIENCE, what="the lists agree")
    assert members.pids() == running
    scale(members, 2, 5)


@pytest.mark.slow
@pytest.mark.parametrize(("mode", "second"), [("raft", 101), ("static", 2)])
def test_a_cluster_is_restored_from_a_backup_and_its_keys(
    members: Members, mode: str, second: int
) -> None:
    for node_id in (1, 2):
        members.set_up(node_id, mode, [1, 2])
    members.wait_nodes(1, [1, 2])
    members.apply(1, 2)
    backup = members.root / "backup.zlb"
    members.run(1, "raft", "snapshot", "save", backup)
    for server in members.all:
        server.kill()
        server.close()
    end_guards(members.root)
    eventually(lambda: not members.pids(), within=PATIENCE, what="everything is lost")
    for server in members.all:
        shutil.rmtree(server.data)

    file = members.configure(1, mode, [1, second])
    members.offline("init", "-c", file, "--keys", members.keys)
    where = ["-c", file, "--data-dir", members[1].data]
    members.offline(
        "raft", "snapshot", "restore", backup, *where, "--same-cluster", "--even-if-reachable"
    )
    members.restart(members[1])
    members.set_up(second, mode, [1, second])
    if mode == "raft":
        members.raft_add(1, second)
    members.wait_nodes(1, [1, second])
    members.wait_running(2)
    scale(members, second, 4)
    members.wait_placed(1, [1, second])

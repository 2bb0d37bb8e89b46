"""Servers are lost, removed and moved, and the cluster can recover from each case."""

import json
import shutil
from pathlib import Path

import pytest

from tests.cluster.membership.growing import Growing, nodes
from tests.cluster.support.servers import OneServer, servers
from tests.harness import eventually
from tests.patience import PATIENCE

pytestmark = pytest.mark.timeout(300)

#: Exit codes of `zlayerd`.
REFUSED, ENDED, NOT_FOUND, USAGE_OF_CONFIG = 8, 5, 4, 1


def test_a_removal_that_would_lose_the_quorum_is_refused_and_a_removed_server_ends(
    tmp_path: Path,
) -> None:
    with servers(tmp_path) as three:
        leader = three.leader()
        lost, gone = three.others(leader)
        three.start_worker("one", three.token(), [gone, leader])
        eventually(lambda: nodes(leader) == {"one": "Ready"}, within=PATIENCE, what="Ready")

        lost.kill()
        refused = leader.cli("raft", "remove", str(gone.node_id), "--yes")
        assert refused.returncode == REFUSED, refused
        assert f"server {lost.node_id} does not" in refused.stderr
        assert "--even-without-quorum" in refused.stderr
        # Nothing was changed, and writes go on.
        three.token()
        assert len(leader.get("/api/v1/raft/peers")["items"]) == 3

        three.restart(lost)
        three.leader()
        removed = leader.cli("raft", "remove", str(gone.node_id), "--yes")
        assert removed.returncode == 0, removed.stderr
        for _ in range(2):  # It says the same when it is started again.
            assert gone.process is not None
            assert gone.process.popen.wait(PATIENCE) == ENDED, gone.process.text()
            assert f"server {gone.node_id} was removed" in gone.process.text()
            three.start(gone)
        eventually(lambda: nodes(leader) == {"one": "Ready"}, within=PATIENCE, what="moved on")
        kinds = {event["kind"] for event in leader.events(0) if event["node_name"] == "one"}
        assert "joined" in kinds
        assert "unreachable" not in kinds

        # What the core did is in the daemon's one log.
        assert leader.process is not None
        assert leader.process.terminate() == 0
        for line in ("election won", "the members have changed", "the server is stopping"):
            assert line in leader.process.text()


def test_the_survivor_of_two_servers_is_recovered_as_a_cluster_of_one(tmp_path: Path) -> None:
    growing = Growing(tmp_path)
    try:
        first = growing.start()
        token = tmp_path / "workers.token"
        token.write_text(first.cli("token", "create", "-q").stdout)
        growing.worker("kept", token)
        growing.join(1)
        growing.wait_voters(first, [1, 2])
        eventually(lambda: nodes(first) == {"kept": "Ready"}, within=PATIENCE, what="Ready")
        second = growing.servers[1]
        recover = ["raft", "recover", "--data-dir", str(first.data)]

        assert first.process is not None
        running = first.cli(*recover, "--yes-i-lose-what-others-have")
        assert running.returncode != 0, "the server runs"
        first.process.popen.terminate()
        first.process.popen.wait(PATIENCE)
        reached = first.cli(*recover, "--yes-i-lose-what-others-have")
        assert reached.returncode == USAGE_OF_CONFIG, reached
        assert "server 2 can be reached" in reached.stderr

        second.kill()
        growing.run(first)
        stuck = first.cli("raft", "remove", "2", "--yes")
        assert "2 of 2 servers" in stuck.stderr, stuck.stderr
        assert "raft recover" in stuck.stderr, stuck.stderr
        first.process.popen.terminate()
        first.process.popen.wait(PATIENCE)
        assert "--yes-i-lose-what-others-have" in first.cli(*recover).stderr
        done = first.cli(*recover, "--yes-i-lose-what-others-have")
        assert done.returncode == 0, done.stderr

        growing.run(first)
        growing.wait_voters(first, [1])
        assert json.loads(first.cli("raft", "peers", "-o", "json").stdout)["retired"] == [2]
        # The worker's identity is good still: the cluster and its CA are the same.
        eventually(lambda: nodes(first) == {"kept": "Ready"}, within=PATIENCE, what="Ready again")
        growing.join(1)
        growing.wait_voters(first, [1, 3])
    finally:
        growing.close()


def test_a_copy_of_a_servers_folder_brings_a_lost_cluster_back_with_its_ca(tmp_path: Path) -> None:
    growing = Growing(tmp_path)
    try:
        first = growing.start()
        token = tmp_path / "workers.token"
        token.write_text(first.cli("token", "create", "-q").stdout)
        worker = growing.worker("kept", token)
        growing.join(1)
        growing.wait_voters(first, [1, 2])
        eventually(lambda: nodes(first) == {"kept": "Ready"}, within=PATIENCE, what="Ready")
        node_id = first.get("/api/v1/cluster/nodes")["items"][0]["id"]
        _stop(first)
        copy = tmp_path / "copy"
        shutil.copytree(first.data, copy)
        growing.run(first)
        growing.wait_voters(first, [1, 2])
        # What is newer than the copy is lost.
        eventually(
            lambda: first.cli("kv", "put", "after", "the copy").returncode == 0,
            within=PATIENCE,
            what="a write",
        )
        recover = ["raft", "recover", "--data-dir", str(copy), "--yes-i-lose-what-others-have"]
        assert "server 2 can be reached" in first.cli(*recover).stderr

        for server in growing.servers:
            server.kill()
            shutil.rmtree(server.data)
        copy.rename(first.data)
        recover[3] = str(first.data)
        done = first.cli(*recover)
        assert done.returncode == 0, done.stderr
        growing.run(first)
        eventually(lambda: nodes(first) == {"kept": "Ready"}, within=PATIENCE, what="Ready again")
        assert first.get("/api/v1/cluster/nodes")["items"][0]["id"] == node_id
        assert worker.popen.poll() is None
        assert first.cli("kv", "get", "after").returncode == NOT_FOUND
        growing.join(1)
        growing.wait_voters(first, [1, 3])
    finally:
        growing.close()


def _knows(leader: OneServer, moved: OneServer) -> bool:
    """Whether the cluster has the moved server's addresses for servers and for people."""
    items = leader.get("/api/v1/raft/peers")["items"]
    return any({**item, **moved.peer} == item for item in items)


def _stop(server: OneServer) -> None:
    assert server.process is not None
    server.process.popen.terminate()
    server.process.popen.wait(PATIENCE)


def test_listed_servers_move_one_at_a_time_and_all_at_once(tmp_path: Path) -> None:
    with servers(tmp_path) as three:
        follower = three.follower()
        _stop(follower)
        follower.move()
        three.restart(follower)
        eventually(
            lambda: _knows(three.leader(), follower), within=PATIENCE, what="known where it is"
        )
        for server in three.all:
            _stop(server)
        for server in three.all:
            server.move()
        for server in three.all:
            three.start(server)
        three.leader()
        eventually(
            lambda: all(_knows(three.leader(), server) for server in three.all),
            within=PATIENCE,
            what="all are known where they are",
        )


def test_a_joined_server_changes_its_address_by_flag_and_keeps_it_without_the_flag(
    tmp_path: Path,
) -> None:
    growing = Growing(tmp_path)
    try:
        first = growing.start()
        growing.join(2)
        growing.wait_voters(first, [1, 2, 3])
        second = growing.servers[1]
        _stop(second)
        second.move()
        growing.run(second)
        eventually(lambda: _knows(first, second), within=PATIENCE, what="known where it is")
        # Without the flag it stays where it is.
        _stop(second)
        flags = ["server", "--data-dir", str(second.data), "--http", second.http]
        second.args = [*flags, "--workers", second.workers]
        growing.launch(second)
        second.wait_answering(PATIENCE)
        eventually(
            lambda: second.status()["leader"] is not None, within=PATIENCE, what="it has a leader"
        )
        assert _knows(first, second)
    finally:
        growing.close()

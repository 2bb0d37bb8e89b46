"""Mode `raft`: servers that are nodes themselves, and no workers."""

from pathlib import Path
from typing import Any

from tests.cluster.membership.voters import Voters
from tests.cluster.support.servers import OneServer, Servers
from tests.harness import eventually, ordered
from tests.patience import PATIENCE


def states(server: OneServer) -> dict[str, str]:
    items = server.get("/api/v1/cluster/nodes")["items"]
    return {item["name"]: item["state"] for item in items}


def first_event(server: OneServer, of: OneServer, after: int) -> tuple[str, str]:
    """Waits for the first event of one node after a revision; returns its kind and reason."""

    def found() -> dict[str, Any] | None:
        events = ordered(server.events(after))
        return next((event for event in events if event["node_id"] == of.node_id), None)

    event = eventually(found, within=PATIENCE, what=f"an event of server {of.node_id}")
    assert event is not None
    return event["kind"], event["reason"]


def test_servers_are_nodes_and_a_killed_one_becomes_suspect(tmp_path: Path) -> None:
    voters = Voters(tmp_path, 3)
    try:
        leader = voters.form()
        ready = {f"server-{number}": "Ready" for number in (1, 2, 3)}
        eventually(lambda: states(leader) == ready, within=PATIENCE, what="all are Ready")
        refused = leader.cli("token", "create")
        assert refused.returncode == 1
        assert "no workers" in refused.stderr

        gone, seen = voters.follower(), leader.revision()
        gone.kill()
        assert first_event(leader, gone, seen) == ("suspect", "connection_lost")
        voters.restart(gone)
        eventually(lambda: states(leader) == ready, within=PATIENCE, what="all are back")

        # The leader's own death is noticed by the next one, and nobody else is taken for dead.
        leader = voters.leader()  # A busy machine may have had an election meanwhile.
        seen = leader.revision()
        leader.kill()
        next_one = voters.leader()
        assert first_event(next_one, leader, seen) == ("suspect", "not_reconnected")
        happened = [event["kind"] for event in next_one.events(seen)]
        assert "unreachable" not in happened
    finally:
        voters.close()


def test_a_single_node_is_its_own_leader(tmp_path: Path) -> None:
    class Alone(Servers):
        def cluster_block(self, server: OneServer) -> dict[str, Any]:
            return {"mode": "single-node"}

    alone = Alone(tmp_path, 1)
    try:
        server = alone.form()
        assert server.status()["role"] == "leader"
        eventually(lambda: states(server) == {"server-1": "Ready"}, within=PATIENCE, what="Ready")
        server.kill()
        alone.restart(server)
        eventually(lambda: states(server) == {"server-1": "Ready"}, within=PATIENCE, what="again")
    finally:
        alone.close()

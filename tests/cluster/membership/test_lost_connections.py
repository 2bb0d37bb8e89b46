"""Every server reports the same details about a worker whose connection has ended."""

from pathlib import Path
from typing import Any

from tests.cluster.support.servers import OneServer, servers
from tests.harness import eventually
from tests.patience import PATIENCE

NODES = "/api/v1/cluster/nodes"


def only(server: OneServer) -> dict[str, Any]:
    """The only node, as this server shows it; empty before it has enrolled."""
    return dict(next(iter(server.get(NODES)["items"]), {}))


def shown_as(server: OneServer, **fields: Any) -> dict[str, Any]:
    """Waits for one answer with all these fields: a follower omits what its leader tells late."""

    def found() -> dict[str, Any]:
        node = only(server)
        return node if fields.items() <= node.items() else {}

    return eventually(found, within=PATIENCE, what=lambda: f"{fields}, not {only(server)}")


def test_every_server_reports_how_a_connection_ended_and_the_last_heartbeat(
    tmp_path: Path,
) -> None:
    # The node stays Suspect until all have been asked.
    with servers(tmp_path, heartbeat_grace=120) as three:
        leader = three.leader()
        serving, other = three.others(leader)
        # What its server learns has to reach the leader, and from there the others.
        worker = three.start_worker("one", three.token(), [serving])
        for server in three.all:
            assert shown_as(server, state="Ready", connected=True)["last_beat_ago_ms"] is not None
        worker.kill()
        for server in three.all:
            lost = shown_as(server, state="Suspect", connected=False)
            assert lost["reason"] == "connection_lost"
            assert lost["detail"].startswith(("connection closed by peer", "connection reset"))
            assert lost["detail"].endswith("s after its last beat")
        (told,) = [event for event in other.events(0) if event["kind"] == "suspect"]
        assert told["detail"] == lost["detail"]
        shown = other.cli("node", "inspect", "one").stdout
        assert f"connection_lost: {lost['detail']}" in shown

"""What is known of a worker whose connection ended is the same at every server."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.cluster.support.servers import OneServer, servers
from tests.harness import eventually
from tests.patience import PATIENCE

NODES = "/api/v1/cluster/nodes"


def only(server: OneServer) -> dict[str, Any]:
    """The only node, as this server shows it; empty before it has enrolled."""
    return dict(next(iter(server.get(NODES)["items"]), {}))


def test_every_server_says_how_a_connection_ended_and_when_the_last_beat_came(
    tmp_path: Path,
) -> None:
    with servers(tmp_path) as three:
        leader = three.leader()
        serving, other = three.others(leader)
        # What its server learns has to reach the leader, and from there the others.
        worker = three.start_worker("one", three.token(), [serving])
        ready = {"state": "Ready", "connected": True}
        for server in three.all:
            eventually(
                lambda server=server: ready.items() <= only(server).items(),  # type: ignore[misc]
                within=PATIENCE,
                what=f"Ready and connected at server {server.node_id}",
            )
            assert only(server)["last_beat_ago_ms"] is not None
        worker.kill()
        for server in three.all:
            eventually(
                lambda server=server: only(server)["state"] == "Suspect",  # type: ignore[misc]
                within=PATIENCE,
                what=f"Suspect at server {server.node_id}",
            )
            lost = only(server)
            assert (lost["reason"], lost["connected"]) == ("connection_lost", False)
            assert lost["detail"].startswith(("connection closed by peer", "connection reset"))
            assert lost["detail"].endswith("s after its last beat")
        (told,) = [event for event in other.events(0) if event["kind"] == "suspect"]
        assert told["detail"] == lost["detail"]
        shown = other.cli("node", "inspect", "one").stdout
        assert f"connection_lost: {lost['detail']}" in shown

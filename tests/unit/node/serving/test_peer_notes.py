"""The notes on servers that `cluster.peers` lists, and that are not members."""

from typing import Any

from zlayer_native import RaftPeer
from zlayer_native.node.serving.peer_notes import peer_notes

LISTED = [RaftPeer(id=n, raft_addr=f"10.0.0.{n}:1", api_addr=f"10.0.0.{n}:2") for n in (1, 2, 60)]


def test_a_server_that_a_restore_has_removed_is_not_to_be_started() -> None:
    members: Any = {"items": [{"id": 1}], "retired": [*range(2, 54)]}
    removed, new = peer_notes(members, LISTED)
    assert removed.endswith("do not start it. A new server needs an unused id above 53")
    assert "zlayerd" not in removed
    assert "`zlayerd raft add 60 --raft 10.0.0.60:1 --api 10.0.0.60:2`" in new
    assert "start" not in new

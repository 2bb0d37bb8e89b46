"""Notes for the operator when `cluster.peers` differs from the members, or between nodes."""

from collections.abc import Sequence

from zlayer_native.model.generated.admin import MembersView
from zlayer_native.node.config import ClusterMode, Raft, RaftPeer, WorkerTierServer


def listed_servers(cluster: ClusterMode) -> Sequence[RaftPeer]:
    """Return the configured peers if they are meant to list all Raft members, or else nothing."""
    # In a worker tier, a server that joins with a token lists only itself.
    if isinstance(cluster, Raft) or (
        isinstance(cluster, WorkerTierServer) and len(cluster.peers) > 1
    ):
        return cluster.peers
    return ()


def peer_notes(
    members: MembersView, listed: Sequence[RaftPeer], *, in_python: bool = False
) -> list[str]:
    """Return a line for each difference, with what to do about it.

    Args:
        members: the members, as the core knows them.
        listed: the result of `listed_servers`.
        in_python: suggest calls of `Cluster` in place of commands.
    """
    return [*_raft_notes(members, listed, in_python), *_static_notes(members)]


def removal(server_id: int, *, in_python: bool) -> str:
    """Return the call or the command that removes a server."""
    return f"cluster.raft.remove({server_id})" if in_python else f"zlayerd raft remove {server_id}"


def _addition(peer: RaftPeer, in_python: bool) -> str:
    if in_python:
        addresses = f'raft_addr="{peer.raft_addr}", api_addr="{peer.api_addr}"'
        return f"cluster.raft.add({peer.id}, {addresses})"
    return f"zlayerd raft add {peer.id} --raft {peer.raft_addr} --api {peer.api_addr}"


def _raft_notes(members: MembersView, listed: Sequence[RaftPeer], in_python: bool) -> list[str]:
    ids = {item["id"] for item in members["items"]}
    if not listed or not ids:
        return []
    known = ids | {server["id"] for server in members.get("joining") or ()}
    retired = members.get("retired", [])
    notes = [_non_member_note(peer, retired, in_python) for peer in listed if peer.id not in known]
    return notes + [
        f"server {server_id} is a member, but not in cluster.peers: list it there before the next"
        f" start, or run `{removal(server_id, in_python=in_python)}`"
        for server_id in sorted(ids - {peer.id for peer in listed})
    ]


def _non_member_note(peer: RaftPeer, retired: Sequence[int], in_python: bool) -> str:
    start = f"cluster.peers lists server {peer.id}, which is not a member"
    if peer.id in retired:
        return (
            f"{start} and never can be again: take it out of the list, and do not start it."
            f" A new server needs an unused id above {max(retired)}"
        )
    # After a restore as a new cluster, the old servers would bring the old cluster back.
    return (
        f"{start}: take it out of the list. If it is a new server, which has no log of an earlier"
        f" cluster, run `{_addition(peer, in_python)}` once it is up"
    )


def _static_notes(members: MembersView) -> list[str]:
    lists = members.get("peer_lists")
    if not lists:
        return []
    if lists["excluded_by"]:
        return [
            f"this node is not in cluster.peers of {_format_nodes(lists['excluded_by'])}, so it"
            " runs no replicas and does not lead: list it there, or stop it"
        ]
    if lists["too_different"]:
        return [
            f"cluster.peers of {_format_nodes(lists['too_different'])} differs by more than one"
            " node: this node changes nothing as the leader until the lists agree"
        ]
    return [
        f"cluster.peers differs on {_format_nodes(lists['different'])}: restart every node with"
        " the same list"
    ]


def _format_nodes(ids: Sequence[int]) -> str:
    return f"node{'s' if len(ids) > 1 else ''} {', '.join(map(str, ids))}"

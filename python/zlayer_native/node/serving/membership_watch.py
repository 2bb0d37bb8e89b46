"""Warns while a server has no leader, is not a member, or has an unreachable host name."""

import asyncio
import ipaddress
import socket
from collections.abc import Sequence

from zlayer_native.model.generated.admin import MembersView
from zlayer_native.model.scalars.addresses import is_loopback, split
from zlayer_native.node.config import RaftPeer
from zlayer_native.node.serving.host import Host
from zlayer_native.node.serving.peer_notes import peer_notes, removal
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.system.log import get_logger

#: Seconds between checks.
_CHECK_SECS = 1.0
#: Seconds to wait before warning. An ordinary election or join takes less.
_WARN_AFTER_SECS = 5.0

_log = get_logger("zlayer.server")


async def watch_membership(
    server: RunningServer, raft_addr: str, listed: Sequence[RaftPeer], host: Host
) -> None:
    """Report to the log and to the host when this server loses and regains a leader.

    Differences between the configured servers and the members are logged too.

    Args:
        server: a server that can have peers.
        raft_addr: `host:port` at which the others dial this one.
        listed: the servers that the configuration expects as members.
        host: the process that runs the server.
    """
    core, in_python = server.core, not host.is_daemon
    if reason := await asyncio.to_thread(unreachable_name, raft_addr):
        _log.warning(reason, raft_addr=raft_addr)
    loop = asyncio.get_running_loop()
    healthy_at = loop.time()
    reported = ""
    logged_notes: list[str] = []
    while not core.is_stopped and not core.failed.done():
        members = core.members()
        if members["leader"] is not None:
            notes = peer_notes(members, listed, in_python=in_python)
            for note in notes:
                if note not in logged_notes:
                    _log.warning(note)
            logged_notes = notes
        reason = membership_problem(members, server.node_id, raft_addr, in_python=in_python)
        if not reason:
            healthy_at = loop.time()
            if reported:
                _log.info("this server has a leader again")
                host.report_status("member of the cluster")
            reported = ""
        elif reason != reported and loop.time() - healthy_at >= _WARN_AFTER_SECS:
            _log.warning(reason, raft_addr=raft_addr)
            host.report_status(reason)
            reported = reason
        await asyncio.sleep(_CHECK_SECS)


def membership_problem(
    members: MembersView, node_id: int, raft_addr: str, *, in_python: bool = False
) -> str:
    """Return why this server is not a working cluster member, as one line; empty if it is.

    Args:
        members: the members, as the core knows them.
        node_id: id of this server.
        raft_addr: `host:port` at which the others dial this server.
        in_python: suggest calls of `Cluster` in place of commands.
    """
    if members["leader"] is not None:
        return ""
    if not members["items"]:
        return non_member_advice(node_id, raft_addr, in_python=in_python)
    others = [
        f"{item['id']} at {item['raft_addr']}"
        + (f" ({item['refused']})" if item["refused"] else "")
        for item in members["items"]
        if item["id"] != node_id
    ]
    peers = ", ".join(others) or "itself"
    return f"the cluster has no leader: this server needs a majority with {peers}"


def non_member_advice(node_id: int, raft_addr: str, *, in_python: bool) -> str:
    """Return what to do about a server that has no log, and that no cluster has taken in."""
    add = "cluster.raft.add" if in_python else "zlayerd raft add"
    return (
        f"this server is not a member yet: no server has reached it at {raft_addr}; are all the"
        " others running, and can they connect there? If their cluster is formed already, add this"
        f" one there with `{add}`"
        f"{'' if in_python else ', unless it joined with a token'}. If it was a member and has lost"
        f" its data, it can't return as server {node_id}: run"
        f" `{removal(node_id, in_python=in_python)}` on another server, and add this one with an"
        " empty data folder and an id that was never used"
    )


def unreachable_name(raft_addr: str) -> str:
    """Return why other machines can't reach this one by its name; empty if they probably can."""
    host, port = split(raft_addr)
    if is_loopback(host):
        return ""  # Intentional: all servers are on one machine.
    try:
        addresses = {
            entry[4][0] for entry in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
        }
    except OSError as error:
        return f"the name {host} can't be resolved on this machine: {error.strerror or error}"
    local = sorted(
        str(address) for address in addresses if ipaddress.ip_address(address).is_loopback
    )
    if not local:
        return ""
    return (
        f"{host} resolves to {', '.join(local)} on this machine, which no other machine can reach:"
        " correct /etc/hosts, or give --raft an address"
    )

"""Bootstrap of a cluster: the core's Raft options, and the cluster of one that a server can form.

A server that is alone is a cluster of one voter, so that it can grow to three while it runs.
Several form their cluster by themselves, from the same list on each. Once there are members, only
this server's own address in the list has an effect: the members are in the log.
"""

from __future__ import annotations

import asyncio
import platform

from zlayer_native._bridge.server import Server
from zlayer_native.errors import MembershipChangeRefused, NoLeader, OutcomeUnknown, ZLayerError
from zlayer_native.model.generated.server_options import MemberOptions, RaftOptions
from zlayer_native.model.scalars.addresses import is_wildcard, split
from zlayer_native.node.config import Config, Raft, WorkerTierServer
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted

#: Seconds for a server that is alone to elect itself. Chosen: some ten times what it takes.
_SINGLE_SECS = 10.0
#: Seconds between two tries.
_RETRY_SECS = 0.05
#: The same, for announcing an address: that waits for other servers to be up.
_ANNOUNCE_RETRY_SECS = 1.0
#: The core takes the timeout of a heartbeat, and holds an election after at most so many.
_HEARTBEATS_PER_ELECTION_TIMEOUT = 7

_log = get_logger("zlayer_native.cluster.bootstrap")


def reachable(listening: str) -> str:
    """Return an address to listen on as others may dial it: a wildcard becomes the host name."""
    host, port = split(listening)
    return f"{platform.node() or 'localhost'}:{port}" if is_wildcard(host) else listening


def api_address(config: Config, listening: str) -> str:
    """Return `host:port` of this server's HTTP API, for others."""
    return str(config.http.advertise or reachable(listening))


def raft_options(cluster: WorkerTierServer | Raft, api_addr: str | None) -> RaftOptions:
    """Return `zlayer_node::RaftOptions` as a dict.

    Args:
        cluster: a `cluster` block with `peers`, one of which is this server.
        api_addr: HTTP address of a server that is alone, where it is not as `peers` says.
    """
    own = next(peer for peer in cluster.peers if peer.id == cluster.node_id)
    listen = cluster.raft_bind or own.raft_addr
    takes_any_port = split(listen)[1] == 0
    several = len(cluster.peers) > 1
    members: list[MemberOptions] = [
        {"id": peer.id, "raft_addr": peer.raft_addr, "api_addr": peer.api_addr}
        for peer in cluster.peers
        if several
    ]
    return {
        "listen": listen,
        "advertise": "" if takes_any_port else own.raft_addr,
        "api_addr": own.api_addr if several or api_addr is None else api_addr,
        "members": members,
        "heartbeat_ms": (cluster.election_timeout or 0) * 1000 // _HEARTBEATS_PER_ELECTION_TIMEOUT,
    }


def has_leader(core: Server) -> bool:
    """Whether this server leads, or hears the leader."""
    return bool(core.metrics()["raft_leader"])


async def bootstrap_single(core: Server, own: MemberOptions) -> None:
    """Make this server a cluster of one, unless it belongs to one, and wait until it leads.

    Args:
        core: a core that was started without a list of members.
        own: `id`, `raft_addr` and `api_addr` of this server.

    Raises:
        NoLeader: this server does not lead after some seconds.
    """
    if not core.members()["items"]:
        await core.admin_request({"form": {"members": [own]}})
    if [member["id"] for member in core.members()["items"]] != [own["id"]]:
        return  # The other members elect, too.
    deadline = asyncio.get_running_loop().time() + _SINGLE_SECS
    while True:
        try:
            await core.read_barrier()
            return
        except NoLeader:
            if asyncio.get_running_loop().time() > deadline:
                raise
        await asyncio.sleep(_RETRY_SECS)


@restarted("announcing this server's address")
async def announce_address(core: Server, own: MemberOptions) -> None:
    """Announce this server's addresses to the cluster if they changed; retry until they are known.

    Args:
        core: a running core.
        own: as of `bootstrap_single`.
    """
    while True:
        known = {member["id"]: member for member in core.members()["items"]}
        member = known.get(own["id"])
        if member is not None:
            if all(member[key] == own[key] for key in ("raft_addr", "api_addr")):
                return
            try:
                await core.admin_request({"move": own})
                _log.info("saved this server's new address in the cluster", **own)
            except (NoLeader, OutcomeUnknown, MembershipChangeRefused):
                pass  # Tried again below.
            except ZLayerError as error:
                _log.error("this server's address can't be saved", why=str(error))
                return
        await asyncio.sleep(_ANNOUNCE_RETRY_SECS)

"""Cluster bootstrap: the core's Raft options, and forming a cluster from a single server.

A single server is a cluster of one voter, so that it can grow to three while it runs. Several
servers form their cluster automatically, from the same peer list on each. Once the cluster has
formed, the membership is in the log, and only this server's own address in the list has an effect.
"""

import asyncio

from zlayer_native._bridge.server import Server
from zlayer_native.errors import MembershipChangeRefused, NoLeader, OutcomeUnknown, ZLayerError
from zlayer_native.model.generated.server_options import MemberOptions, RaftOptions
from zlayer_native.model.scalars.addresses import split
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted
lazy from zlayer_native.node.config import Raft, WorkerTierServer

#: Seconds for a single server to elect itself: about ten times what it needs.
_SINGLE_SECS = 10.0
#: Seconds between retries.
_RETRY_SECS = 0.05
#: Seconds between retries of an address announcement, which needs other servers to be up.
_ANNOUNCE_RETRY_SECS = 1.0
#: Ratio of the election timeout to the heartbeat timeout, which is the setting that the core takes.
_HEARTBEATS_PER_ELECTION_TIMEOUT = 7

_log = get_logger("zlayer_native.cluster.bootstrap")


def raft_options(cluster: WorkerTierServer | Raft, api_addr: str | None) -> RaftOptions:
    """Return `zlayer_requests::options::RaftOptions` as a dict.

    Args:
        cluster: a `cluster` block with `peers`, one of which is this server.
        api_addr: HTTP address of a single server, if it differs from the one in `peers`.
    """
    this_server = next(peer for peer in cluster.peers if peer.id == cluster.node_id)
    listen = cluster.raft_bind or this_server.raft_addr
    takes_any_port = split(listen)[1] == 0
    has_other_peers = len(cluster.peers) > 1
    members: list[MemberOptions] = [
        {"id": peer.id, "raft_addr": peer.raft_addr, "api_addr": peer.api_addr}
        for peer in cluster.peers
        if has_other_peers
    ]
    return {
        "listen": listen,
        "advertise": "" if takes_any_port else this_server.raft_addr,
        "api_addr": this_server.api_addr if has_other_peers or api_addr is None else api_addr,
        "members": members,
        "heartbeat_ms": (cluster.election_timeout or 0) * 1000 // _HEARTBEATS_PER_ELECTION_TIMEOUT,
    }


async def bootstrap_single(core: Server, this_server: MemberOptions) -> None:
    """Form a cluster of one, unless this server is already a member, and wait until it leads.

    Args:
        core: a core that was started without a list of members.
        this_server: `id`, `raft_addr` and `api_addr` of this server.

    Raises:
        NoLeader: this server does not lead after some seconds.
    """
    if not core.members()["items"]:
        await core.admin_request({"form": {"members": [this_server]}})
    if [member["id"] for member in core.members()["items"]] != [this_server["id"]]:
        return  # There are other members, so an ordinary election decides.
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
async def announce_address(core: Server, this_server: MemberOptions) -> None:
    """Announce this server's addresses to the cluster if they changed; retry until they are known.

    Args:
        core: a running core.
        this_server: the same fields as for `bootstrap_single`.
    """
    while True:
        known = {member["id"]: member for member in core.members()["items"]}
        member = known.get(this_server["id"])
        if member is not None:
            if all(member[key] == this_server[key] for key in ("raft_addr", "api_addr")):
                return
            try:
                await core.admin_request({"move": this_server})
                _log.info("saved this server's new address in the cluster", **this_server)
            except NoLeader, OutcomeUnknown, MembershipChangeRefused:
                pass  # Retried below.
            except ZLayerError as error:
                _log.error("this server's address can't be saved", why=str(error))
                return
        await asyncio.sleep(_ANNOUNCE_RETRY_SECS)

"""Finds the address that a server advertises for its own replicas.

A worker's address is taken from its connection, but a server connects to itself over loopback.
"""

import asyncio
import socket

from zlayer_native.model.scalars.addresses import is_loopback, split
from zlayer_native.system.log import get_logger
lazy from zlayer_native.node.config import Config
lazy from zlayer_native.node.config.default_config import DefaultConfig

_log = get_logger("zlayer_native.cluster.modes.own_address")


async def own_address(config: Config | DefaultConfig, node_id: int) -> str | None:
    """Return the IP address at which the other servers reach this one.

    None lets the core choose: the local address of its route to the other servers, if any.
    """
    own_peer = next(
        (peer for peer in getattr(config.cluster, "peers", ()) if peer.id == node_id), None
    )
    if own_peer is None:
        return None
    host, _ = split(getattr(own_peer, "raft_addr", None) or own_peer.api_addr)
    try:
        resolved = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError as error:
        _log.warning(
            f"{host} can't be resolved: check this node's address, or set --advertise",
            why=str(error),
        )
        return None
    # A machine's own name often resolves to a loopback address too.
    addresses = (str(address[0]) for *_, address in resolved)
    usable = (address for address in addresses if address == host or not is_loopback(address))
    return min(usable, key=lambda address: ":" in address, default=None)

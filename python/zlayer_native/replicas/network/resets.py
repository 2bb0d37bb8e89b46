"""Resets the TCP connections whose other end is gone, even if they are idle. All calls block.

The hub answers each packet of a marked flow with a reset. An idle socket sends no packet, so we
hand it a keep-alive probe, which it must acknowledge.
"""

import contextlib
import socket
import struct
from collections import defaultdict
from collections.abc import Collection, Iterable

from zlayer_native.replicas.network import conntrack, kernel
from zlayer_native.replicas.network.places import Places
from zlayer_native.replicas.network.rules import RESET_MARK
lazy from zlayer_native.model.generated.network_map import NetworkMap

#: A socket answers a segment outside its window, and no window contains both of these.
_SEQUENCE_NUMBERS = (0, 1 << 31)
#: The header's length and the flag ACK.
_BARE_ACK = 0x5010


def reset_connections(
    places: Places, network_map: NetworkMap, *, servers: Collection[str], clients: Collection[str]
) -> None:
    """Reset the hub's connections to the addresses `servers`, and those from `clients`."""
    ends: dict[str, list[conntrack.End]] = defaultdict(list)
    with kernel.inside(places.hub):
        for flow in conntrack.flows({*servers, *clients}):
            client, server = flow.client, flow.server
            # A socket that has received everything needs no reset, which could cost unread data.
            is_cut_off = (server.address in servers and not server.has_finished) or (
                client.address in clients and not client.has_finished
            )
            if flow.is_connected and is_cut_off:
                conntrack.set_mark(flow, RESET_MARK)
                ends[client.address].append(client)
                ends[server.address].append(server)
    if (node := network_map["node"]) and node["host"] in ends:
        _probe(ends[node["host"]])
    for replica in network_map["replicas"]:
        if replica["address"] in ends:
            with contextlib.suppress(OSError), kernel.inside(places.namespace(replica["fence"])):
                _probe(ends[replica["address"]])


def _probe(ends: Iterable[conntrack.End]) -> None:
    """Probe sockets of this namespace. If that fails, their next own packet gets the reset."""
    with (
        contextlib.suppress(OSError),
        socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_RAW) as sender,
    ):
        for end in ends:
            for sequence_number in _SEQUENCE_NUMBERS:
                sender.sendto(_keep_alive(end, sequence_number), (end.address, 0))


def _keep_alive(end: conntrack.End, sequence_number: int) -> bytes:
    """Return an IP packet from the end's peer. The kernel completes the IP header."""
    addresses = socket.inet_aton(end.peer_address) + socket.inet_aton(end.address)
    tcp = struct.pack("!HHI4xHH", end.peer_port, end.port, sequence_number, _BARE_ACK, 0xFFFF)
    pseudo_header = addresses + struct.pack("!HH", socket.IPPROTO_TCP, 20)
    # Modulo 0xFFFF, a number equals the ones' complement sum of its 16-bit words.
    checksum = -int.from_bytes(pseudo_header + tcp) % 0xFFFF
    ip = struct.pack("!B7xBB2x", 0x45, 64, socket.IPPROTO_TCP) + addresses
    return ip + tcp + struct.pack("!H2x", checksum)

"""The flows that the kernel tracks in this thread's network namespace. All calls block.

The kernel chooses a flow's address translation at its first packet, and never again. So new rules
apply to a flow only once the kernel has forgotten it.
"""

import contextlib
import re
import socket
from collections.abc import Iterable
from typing import NamedTuple

from zlayer_native.replicas.network import netlink
from zlayer_native.replicas.network.netlink import NESTED, attribute, attributes

# From linux/netfilter/nfnetlink_conntrack.h, nf_conntrack_common.h and nf_conntrack_tcp.h.
_UPDATE, _GET, _DELETE = 0x100, 0x101, 0x102
_TUPLE_ORIGINAL, _TUPLE_REPLY, _STATUS, _PROTOINFO, _MARK, _ZONE, _MARK_MASK = 1, 2, 3, 4, 8, 18, 21
_TUPLE_IP, _TUPLE_PROTO = 1, 2
_IP_SOURCE, _IP_DESTINATION = 1, 2
_PROTO_NUMBER, _SOURCE_PORT, _DESTINATION_PORT = 1, 2, 3
_PROTOINFO_TCP, _TCP_STATE, _TCP_FLAGS_ORIGINAL, _TCP_FLAGS_REPLY = 1, 1, 4, 5
_STATUS_NAT = 0x30
_ESTABLISHED, _TIME_WAIT = 3, 7
_CLOSE_INIT, _DATA_UNACKNOWLEDGED = 0x04, 0x10


class End(NamedTuple):
    """One end of a flow.

    Attributes:
        address: the source address of this end's packets.
        port: their source port.
        peer_address: their destination before any translation, such as a service's address.
        peer_port: their destination port before any translation.
        has_finished: this end closed a TCP connection first, and all its data was acknowledged.
    """

    address: str
    port: int
    peer_address: str
    peer_port: int
    has_finished: bool


class Flow(NamedTuple):
    """A tracked flow.

    Attributes:
        protocol: the number of its IP protocol.
        client: the end that sent the first packet.
        server: the other end.
        is_connected: the flow is a TCP connection whose handshake is complete.
        is_translated: its source or destination is translated.
        key: identifies the flow to the kernel.
    """

    protocol: int
    client: End
    server: End
    is_connected: bool
    is_translated: bool
    key: bytes


def flows(addresses: Iterable[str], ports: Iterable[int] = ()) -> list[Flow]:
    """Return the flows that involve one of these addresses or ports, except closed connections."""
    wanted = [attribute(_IP_SOURCE, socket.inet_aton(address)) for address in addresses]
    wanted += [attribute(_DESTINATION_PORT, port.to_bytes(2)) for port in ports]
    if not wanted:
        return []
    # A busy host tracks far more flows than are worth decoding.
    is_wanted = re.compile(b"|".join(map(re.escape, wanted))).search
    return [flow for entry in netlink.dump(_GET) if is_wanted(entry) and (flow := _decode(entry))]


def set_mark(flow: Flow, mark: int) -> None:
    """Replace a flow's mark, unless the flow has just ended."""
    with contextlib.suppress(FileNotFoundError):
        netlink.call(_UPDATE, flow.key + attribute(_MARK, mark.to_bytes(4)))


def forget(flow: Flow) -> None:
    """Delete a flow, unless it has just ended."""
    with contextlib.suppress(FileNotFoundError):
        netlink.call(_DELETE, flow.key)


def forget_marked(marks: Iterable[tuple[int, int]]) -> None:
    """Delete the flows with each mark and mask, as `conntrack -D --mark` would."""
    for mark, mask in marks:
        body = attribute(_MARK, mark.to_bytes(4)) + attribute(_MARK_MASK, mask.to_bytes(4))
        netlink.call(_DELETE, body)


def _decode(entry: bytes) -> Flow | None:
    fields = attributes(entry)
    tcp = attributes(attributes(fields.get(_PROTOINFO, b"")).get(_PROTOINFO_TCP, b""))
    if (state := int.from_bytes(tcp.get(_TCP_STATE, b""))) >= _TIME_WAIT:
        return None
    original = fields[_TUPLE_ORIGINAL]
    zone = attribute(_ZONE, fields[_ZONE]) if _ZONE in fields else b""
    return Flow(
        protocol=attributes(attributes(original)[_TUPLE_PROTO])[_PROTO_NUMBER][0],
        client=_decode_end(original, tcp.get(_TCP_FLAGS_ORIGINAL, b"\0")[0]),
        server=_decode_end(fields[_TUPLE_REPLY], tcp.get(_TCP_FLAGS_REPLY, b"\0")[0]),
        is_connected=state >= _ESTABLISHED,
        is_translated=bool(int.from_bytes(fields[_STATUS]) & _STATUS_NAT),
        key=attribute(_TUPLE_ORIGINAL | NESTED, original) + zone,
    )


def _decode_end(packed_tuple: bytes, tcp_flags: int) -> End:
    parts = attributes(packed_tuple)
    addresses, ports = attributes(parts[_TUPLE_IP]), attributes(parts[_TUPLE_PROTO])
    return End(
        address=socket.inet_ntoa(addresses[_IP_SOURCE]),
        port=int.from_bytes(ports.get(_SOURCE_PORT, b"")),
        peer_address=socket.inet_ntoa(addresses[_IP_DESTINATION]),
        peer_port=int.from_bytes(ports.get(_DESTINATION_PORT, b"")),
        has_finished=tcp_flags & (_CLOSE_INIT | _DATA_UNACKNOWLEDGED) == _CLOSE_INIT,
    )

"""The pings that show which of the tunnel's peers answer. No call waits for an answer."""

import contextlib
import socket
import struct
from collections.abc import Sequence
from dataclasses import dataclass

from zlayer_native.replicas.network import kernel
from zlayer_native.replicas.network.places import Places
lazy from zlayer_native.model.generated.network_map import TunnelPeer

#: Checks without an answer after which a peer counts as cut off. WireGuard has tried three
#: handshakes by then.
MISSES_MAX = 5
#: The header of an ICMP echo request, and the type of its reply.
_ECHO, _ECHO_REPLY = b"\x08\x00\xf7\xff\0\0\0\0", 0
#: A ping's number and its complement, which together leave the header's checksum valid.
_PAYLOAD = struct.Struct("!qq")
_IP_HEADER_BYTES = 20
#: Buffer space for the replies of a few thousand peers, which are read together.
_SO_RCVBUFFORCE, _BUFFER_BYTES = 33, 8 << 20


@dataclass
class _PeerState:
    """What the pings have shown about one peer.

    Attributes:
        peer: the peer, as the last map had it.
        awaited: the number of the first ping since the peer got a new replica. Only an answer from
            then on shows that the replica can be reached.
        answered: the number of the last ping that the peer has answered.
        misses: checks since that answer.
    """

    peer: "(TunnelPeer)"
    awaited: int
    answered: int = 0
    misses: int = 0

    @property
    def is_confirmed(self) -> bool:
        return self.answered >= self.awaited and not self.misses


class Pings:
    """Pings the hubs of other nodes. A hub answers even while its daemon is down."""

    def __init__(self, places: Places) -> None:
        self._places = places
        self._socket: socket.socket | None = None
        self._number = 0
        #: The number of the pings that the last check has sent.
        self._check_number = 0
        self._states: dict[str, _PeerState] = {}

    @property
    def unanswered(self) -> dict[str, int]:
        """The missed checks of each peer that is not known to answer, by its hub's address."""
        return {hub: state.misses for hub, state in self._states.items() if not state.is_confirmed}

    def exchange(self, peers: Sequence[TunnelPeer], size: int, *, is_check: bool) -> None:
        """Read the replies so far, and ping the unconfirmed peers, or in a check all peers."""
        self._number += 1
        self._states = {peer["node"]["hub"]: self._state_of(peer) for peer in peers}
        if not peers:
            return
        self._socket = self._socket or self._open_socket()
        self._read_replies(self._socket)
        if is_check:
            for state in self._states.values():
                state.misses += state.answered < self._check_number
            self._check_number = self._number
        request = _ECHO + _PAYLOAD.pack(self._number, ~self._number)
        request = request.ljust(size - _IP_HEADER_BYTES, b"\0")
        for hub in self._states if is_check else self.unanswered:
            with contextlib.suppress(OSError):  # It counts as a miss.
                self._socket.sendto(request, socket.MSG_DONTWAIT, (hub, 0))

    def close(self) -> None:
        """Close the socket, and forget all peers."""
        if self._socket is not None:
            self._socket.close()
        self._socket = None
        self._states = {}

    def _state_of(self, peer: TunnelPeer) -> _PeerState:
        state = self._states.get(peer["node"]["hub"])
        # The checks that a node has missed while it was down don't count once it is back.
        if state is None or (peer["fences"] and not state.peer["fences"]):
            return _PeerState(peer, awaited=self._number, answered=self._number - 1)
        if {*peer["replicas"]} - {*state.peer["replicas"]}:
            state.awaited = self._number
        state.peer = peer
        return state

    def _read_replies(self, pinger: socket.socket) -> None:
        offset = _IP_HEADER_BYTES + len(_ECHO)
        length = offset + _PAYLOAD.size
        with contextlib.suppress(BlockingIOError):
            while True:
                packet, (source, _) = pinger.recvfrom(length, socket.MSG_DONTWAIT)
                state = self._states.get(source)
                if state and len(packet) == length and packet[_IP_HEADER_BYTES] == _ECHO_REPLY:
                    number, _ = _PAYLOAD.unpack_from(packet, offset)
                    if state.answered < number < self._number:
                        state.answered = number
                        state.misses = 0

    def _open_socket(self) -> socket.socket:
        with kernel.inside(self._places.hub):
            pinger = socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_ICMP)
        # Keep the pings of replicas from crowding out our replies.
        pinger.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, self._places.tunnel.encode())
        with contextlib.suppress(PermissionError):
            pinger.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        return pinger

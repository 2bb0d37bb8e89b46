"""Reserves published ports, so that no other program binds one and loses its traffic to us."""

import errno
import socket
from collections.abc import Sequence

lazy from zlayer_native.model.generated.network_map import OpenPort
lazy from zlayer_native.model.generated.spec import PublishedPort

_Key = tuple[str, int, bool]
#: From linux/in.h.
_IP_MINTTL = 21


class Reservations:
    """A bound socket for each published port. No traffic passes through them."""

    def __init__(self, tunnel_port: int) -> None:
        self._tunnel_port = tunnel_port
        self._sockets: dict[_Key, socket.socket] = {}

    def hold(self, ports: Sequence[OpenPort]) -> tuple[list[PublishedPort], dict[int, str]]:
        """Reserve exactly these ports.

        Returns the ports whose traffic can be forwarded, and by replica fence the reason why a port
        could not be reserved.
        """
        wanted = {_key(port["declared"]): port for port in ports}
        for key in self._sockets.keys() - wanted.keys():
            self._sockets.pop(key).close()
        opened = []
        refusals: dict[int, str] = {}
        for key, port in wanted.items():
            try:
                self._reserve(key, is_inherited=port["is_inherited"])
                if port["targets"]:
                    opened.append(port["declared"])
            except OSError as error:
                refusals |= dict.fromkeys(port["fences"], _refusal(key, error))
        return opened, refusals

    def _reserve(self, key: _Key, *, is_inherited: bool) -> None:
        address, port, is_udp = key
        if is_udp and port == self._tunnel_port:
            raise OSError(errno.EPERM, "it is this node's services.network.port: publish another")
        if is_inherited and key in self._sockets:
            self._sockets.pop(key).close()
        if key in self._sockets:
            return
        if is_inherited or any(held[1:] == key[1:] for held in self._sockets):
            # Another version holds the port, so only test the address.
            _bind(address, 0, is_udp).close()
        else:
            self._sockets[key] = _bind(*key)


def _key(port: PublishedPort) -> _Key:
    return port.get("address") or "", port["port"], port.get("udp", False)


def _bind(address: str, port: int, is_udp: bool) -> socket.socket:
    held = socket.socket(type=socket.SOCK_DGRAM if is_udp else socket.SOCK_STREAM)
    try:
        # Don't let closing connections block the port.
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, not is_udp)
        held.bind((address, port))
        if not is_udp:
            # While our rules are missing, this socket must not accept a client that would then wait
            # for ever. It ignores packets with an ordinary TTL, so the client tries again.
            held.setsockopt(socket.IPPROTO_IP, _IP_MINTTL, 255)
            held.listen(0)
    except OSError:
        held.close()
        raise
    return held


def _refusal(key: _Key, error: OSError) -> str:
    address, port, _ = key
    if error.errno == errno.EADDRINUSE:
        return f"published port {port} is in use by another process: stop that, or publish another"
    if error.errno == errno.EADDRNOTAVAIL:
        return (
            f"published port {port}: this node has no address {address}: correct it, or place.node"
        )
    return f"published port {port}: {error.strerror}"

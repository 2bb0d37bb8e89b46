"""Listening sockets of the HTTP API."""

import contextlib
import errno
import socket
from typing import Any

from zlayer_native.model.scalars.addresses import is_loopback
from zlayer_native.system.forks import closed_in_child

_BACKLOG = 1024


def bind_all(host: str, port: int) -> list[socket.socket]:
    """Return a listening socket for each of a host's addresses; with port 0, only the first."""
    name = host.encode() if host.isascii() else host  # A `str` would load the IDNA codec.
    resolved = socket.getaddrinfo(name, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    addresses = sorted({(family, address) for family, _, _, _, address in resolved})
    bound: list[socket.socket] = []
    unavailable: OSError | None = None
    with contextlib.ExitStack() as opened:
        for family, address in addresses[: 1 if port == 0 else None]:
            try:
                bound.append(opened.enter_context(_listen(family, address, len(addresses) > 1)))
            except OSError as error:
                # A name may also resolve to other machines, or to an address family that is
                # disabled here.
                if error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                    raise
                unavailable = error
        if not bound and unavailable is not None:
            raise unavailable
        opened.pop_all()
    return bound


def outward_addresses(host: str) -> list[str]:
    """Return the non-loopback IP addresses that a host resolves to."""
    resolved = socket.getaddrinfo(
        host.encode() if host.isascii() else host, 0, type=socket.SOCK_STREAM
    )
    addresses = {str(address[0]) for *_, address in resolved}
    return sorted(address for address in addresses if not is_loopback(address))


def _listen(family: int, address: Any, has_others: bool) -> socket.socket:
    with contextlib.ExitStack() as opened:
        # A forked child that kept the port would keep the next server from binding it.
        listening = opened.enter_context(closed_in_child(lambda: socket.socket(family)))
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6 and has_others:
            # Otherwise `::` would also bind the IPv4 addresses.
            listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listening.bind(address)
        listening.listen(_BACKLOG)
        listening.setblocking(False)
        opened.pop_all()
    return listening

"""Resolves host names, and checks whether an address belongs to this machine."""

import socket

from zlayer_native.system.network.address_race import ips_of


def resolve(host: str) -> list[str]:
    """Return the IP addresses of a name or an address; none if it can't be resolved."""
    try:
        return ips_of(socket.getaddrinfo(host.strip("[]"), None, type=socket.SOCK_STREAM))
    except OSError, UnicodeError:
        return []


def is_own(ip: str) -> bool:
    """Whether this machine can listen on an IP address."""
    try:
        family, kind, _, _, address = socket.getaddrinfo(ip, 0, type=socket.SOCK_STREAM)[0]
        with socket.socket(family, kind) as trial:
            trial.bind(address)
    except OSError:
        return False
    return True

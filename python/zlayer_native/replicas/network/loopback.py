"""Translates the node's loopback addresses for replicas that have a loopback of their own."""

import re

_LOOPBACK = re.compile(r"(127\.\d+\.\d+\.\d+)|localhost|0\.0\.0\.0|\[::1?\]|::1")


def from_inside(address: str, node: str) -> str:
    """Replace a loopback address with `node`, the address at which a replica reaches its node."""
    return node if _LOOPBACK.fullmatch(address) else address


def on_loopback(server: str) -> tuple[str, int] | None:
    """Return the IPv4 address and the port of `HOST:PORT`, if that is on the node's loopback."""
    host, _, port = server.rpartition("//")[2].rpartition(":")
    match = _LOOPBACK.fullmatch(host)
    return (match[1] or "127.0.0.1", int(port)) if match and port.isdecimal() else None

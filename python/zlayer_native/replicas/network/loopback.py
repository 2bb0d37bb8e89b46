"""Translates the node's loopback addresses, which mean the replica itself in a private network."""

from __future__ import annotations

import re

_OWN = re.compile(r"(127\.\d+\.\d+\.\d+)|localhost|0\.0\.0\.0|\[::1?\]|::1")


def from_inside(address: str, node: str) -> str:
    """Return the address that a replica must use instead; `node` is its address for its node."""
    return node if _OWN.fullmatch(address) else address


def on_loopback(server: str) -> tuple[str, int] | None:
    """Return the IPv4 address and the port of `HOST:PORT`, if that is on the node's loopback."""
    host, _, port = server.rpartition("//")[2].rpartition(":")
    found = _OWN.fullmatch(host)
    return (found[1] or "127.0.0.1", int(port)) if found and port.isdecimal() else None

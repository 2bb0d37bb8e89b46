"""The HTTP API of a node of mode `static`, for its core."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class StaticApi:
    """What a node's core knows of the HTTP API beside it.

    Attributes:
        listen: `host:port` that the API shares with the probes; empty where it does not.
        socket: path of the Unix socket that takes the API's connections from that port.
        secret_hash: of this machine's admin secret, which the other nodes accept too.
    """

    listen: str
    socket: str | None
    secret_hash: str

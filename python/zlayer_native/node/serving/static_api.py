"""Settings of a static node's HTTP API that its core needs."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class StaticApi:
    """How a static node's core reaches the HTTP API of the same process.

    Attributes:
        listen: `host:port` that the API shares with the probes; empty if the port is not shared.
        socket: path of the Unix socket to which the API's connections on that port are passed.
        secret_hash: hash of this machine's admin secret, which the other nodes accept too.
    """

    listen: str
    socket: str | None
    secret_hash: str

"""The addresses that a server announces for its ports, which may listen on a wildcard."""

from __future__ import annotations

import platform

from zlayer_native.model.scalars.addresses import is_wildcard, split
from zlayer_native.node.config.document import Config
from zlayer_native.node.config.worker_tier import WorkerTierServer


def dialable_address(listening: str) -> str:
    """Convert a listen address to one that others can dial: a wildcard becomes the host name."""
    host, port = split(listening)
    return f"{platform.node() or 'localhost'}:{port}" if is_wildcard(host) else listening


def api_address(config: Config, listening: str) -> str:
    """Return the `host:port` at which others reach this server's HTTP API."""
    return str(config.http.advertise or dialable_address(listening))


def worker_address(cluster: WorkerTierServer, listening: str) -> str:
    """Return the `host:port` that workers and clients are told to dial."""
    return str(cluster.worker_advertise or dialable_address(listening))

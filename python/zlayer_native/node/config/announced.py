"""The addresses that a server announces for its ports, which may listen on a wildcard."""

import platform

from zlayer_native.model.scalars.addresses import is_loopback, is_wildcard, split
from zlayer_native.node.config.cluster_mode import ClusterMode
from zlayer_native.node.config.document import Config
from zlayer_native.node.config.peers import RaftPeer
from zlayer_native.node.config.raft import Raft
from zlayer_native.node.config.worker_tier import WorkerTierServer


def dialable_address(listening: str) -> str:
    """Convert a listen address to one that others can dial: a wildcard becomes the host name."""
    host, port = split(listening)
    return f"{platform.node() or 'localhost'}:{port}" if is_wildcard(host) else listening


def api_address(config: Config, listening: str) -> str:
    """Return the `host:port` at which others reach this server's HTTP API."""
    if config.http.advertise:
        return str(config.http.advertise)
    own_peer = _own_peer(config.cluster)
    listed = (own_peer.api_addr, own_peer.raft_addr) if own_peer else ()
    return _addresses(listening, [item for item in listed if not is_loopback(split(item)[0])])[0]


def worker_addresses(cluster: WorkerTierServer, listening: str) -> list[str]:
    """Return the one or two `host:port` that workers and clients are told to dial, best first.

    The host name stays as a fallback, because the servers may talk over a network of their own.
    """
    if cluster.worker_advertise:
        return [str(cluster.worker_advertise)]
    own_peer = _own_peer(cluster)
    # A single server's loopback address is only the default, and says nothing about its workers.
    if own_peer is None or (len(cluster.peers) == 1 and is_loopback(split(own_peer.raft_addr)[0])):
        return _addresses(listening, [])
    return _addresses(listening, [own_peer.raft_addr])


def _own_peer(cluster: ClusterMode) -> RaftPeer | None:
    if not isinstance(cluster, WorkerTierServer | Raft):
        return None
    return next(peer for peer in cluster.peers if peer.id == cluster.node_id)


def _addresses(listening: str, listed: list[str]) -> list[str]:
    """Replace a wildcard with the host of each address in `listed`, and then with the host name."""
    host, port = split(listening)
    at_listed = [f"{item.rpartition(':')[0]}:{port}" for item in listed if is_wildcard(host)]
    return list(dict.fromkeys([*at_listed, dialable_address(listening)]))

"""Start mode `static`: a fixed list of nodes without consensus; the lowest healthy id leads."""

import hashlib
import json

from zlayer_native._bridge.lease import AdaptiveTtlConfig
from zlayer_native.model.generated.server_options import StaticOptions
from zlayer_native.node.cluster.modes.peer_node import start_peer_node
from zlayer_native.node.config import Config, Static, StaticPeer
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.node.serving.static_api import StaticApi

#: Hex digits of the peer list's hash. It only has to detect mistakes, not attacks.
_HASH_DIGITS = 16


async def start_static(
    config: Config, cluster: Static, api: StaticApi | None = None
) -> RunningServer:
    """Start one of the nodes; raises as `Cluster.open`."""
    options = static_options(config, cluster)
    if api is not None:
        options["listen"] = api.listen or options["listen"]
        options["api_socket"] = api.socket
        options["secret_hash"] = api.secret_hash
    return await start_peer_node(
        config,
        cluster.mode,
        cluster.node_id,
        static=options,
        ttl=lease_times(cluster),
    )


def static_options(config: Config, cluster: Static) -> StaticOptions:
    """Return `zlayer_requests::options::StaticOptions` as a dict."""
    own_peer = next(peer for peer in cluster.peers if peer.id == cluster.node_id)
    return {
        "listen": own_peer.api_addr,
        "name": config.name or f"node-{own_peer.id}",
        "peers": [
            {"id": peer.id, "api_addr": peer.api_addr, "labels": dict(peer.labels)}
            for peer in cluster.peers
        ],
        "peers_hash": peers_hash(cluster.peers),
        "interval_ms": cluster.heartbeat_interval * 1000,
        "threshold_ms": cluster.failure_threshold * 1000,
        "act_with": cluster.quorum,
    }


def peers_hash(peers: tuple[StaticPeer, ...]) -> str:
    """Return a hash of the configured peers that does not depend on their order."""
    listed = sorted(
        (peer.id, peer.api_addr, peer.os, sorted(peer.labels.items())) for peer in peers
    )
    text = json.dumps(listed, separators=(",", ":"))
    return hashlib.sha256(text.encode()).hexdigest()[:_HASH_DIGITS]


def lease_times(cluster: Static) -> AdaptiveTtlConfig:
    """Return TTL and grace of a node's lease: together they are the failure threshold."""
    threshold = cluster.failure_threshold
    grace = threshold // 3
    return AdaptiveTtlConfig(
        min_ttl_secs=threshold - grace,
        max_ttl_secs=threshold - grace,
        grace_secs=grace,
        failover_ttl_secs=threshold,
    )

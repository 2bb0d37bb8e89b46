"""Start mode `static`: a fixed list of nodes without consensus; the lowest healthy id leads."""

from __future__ import annotations

import hashlib
import json
from collections.abc import AsyncIterator
from typing import NoReturn, cast

from zlayer_native._bridge.lease import AdaptiveTtlConfig
from zlayer_native.client.coordination.election import Leadership
from zlayer_native.client.coordination.kv import KV
from zlayer_native.client.coordination.lock import Duration, Lock
from zlayer_native.errors import NotSupported
from zlayer_native.model.generated.server_options import StaticOptions
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.node.cluster.core import CoreCluster
from zlayer_native.node.cluster.modes.peer_node import start_peer_node
from zlayer_native.node.cluster.modes.static_api import StaticApi
from zlayer_native.node.config import Config, Static, StaticPeer

#: Hex digits of the peer list's hash. It only has to detect mistakes, not attacks.
_HASH_DIGITS = 16


class StaticCluster(CoreCluster):
    """A running node of mode `static`. Operations that need consensus raise `NotSupported`."""

    def lock(self, name: str, ttl: Duration = 30, wait: Duration | None = None) -> Lock:
        """Raise `NotSupported`: both sides of a network partition could grant the lock."""
        _refuse("locks")

    async def lock_holder(self, name: str) -> LockHolder | None:
        """Refuse: this mode has no locks."""
        _refuse("locks")

    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[Leadership]:
        """Raise `NotSupported`: both sides of a network partition could elect a leader."""
        _refuse("elections")


class _Unsupported:
    """Placeholder for a feature that the mode lacks; any use raises `NotSupported`."""

    def __init__(self, what: str) -> None:
        self._what = what

    def __getattr__(self, name: str) -> NoReturn:
        _refuse(self._what)


def _refuse(what: str) -> NoReturn:
    raise NotSupported(f"mode static has no {what}, because they need consensus: use mode raft")


async def start_static(
    config: Config, cluster: Static, api: StaticApi | None = None
) -> CoreCluster:
    """Start one of the nodes; raises as `Cluster.open`."""
    options = static_options(config, cluster)
    if api is not None:
        options["listen"] = api.listen or options["listen"]
        options["api_socket"] = api.socket
        options["secret_hash"] = api.secret_hash
    started = await start_peer_node(
        config,
        cluster.mode,
        cluster.node_id,
        static=options,
        ttl=lease_times(cluster),
        kind=StaticCluster,
    )
    started.values = cast("KV", _Unsupported("values"))
    return started


def static_options(config: Config, cluster: Static) -> StaticOptions:
    """Return `zlayer_node::StaticOptions` as a dict."""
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

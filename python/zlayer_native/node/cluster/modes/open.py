"""Opens a cluster. This is the only place that branches on the mode."""

from __future__ import annotations

from collections.abc import Mapping
from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING

from zlayer_native.errors import NotSupported
from zlayer_native.node.cluster.base import Cluster
from zlayer_native.node.cluster.core import CoreCluster
from zlayer_native.node.cluster.known_cluster import check_known_cluster
from zlayer_native.node.cluster.modes.static_api import StaticApi
from zlayer_native.node.config import (
    ClusterMode,
    Config,
    Raft,
    SingleNode,
    Static,
    WorkerTierServer,
    load_config,
)
from zlayer_native.node.config.load import is_document

if TYPE_CHECKING:
    from zlayer_native.node.cluster.base import Configured

__all__ = ["Cluster", "open_cluster"]


async def open_cluster(
    config: Config | ClusterMode,
    *,
    api_addr: str | None = None,
    static_api: StaticApi | None = None,
) -> CoreCluster:
    """Start this process's part of a cluster; raises as `Cluster.open`.

    Args:
        config: the whole configuration, or its `cluster` block.
        api_addr: `host:port` of the HTTP API, if it differs from the one in `peers`.
        static_api: the HTTP API of a node of mode `static`, if this process serves one.
    """
    full_config = config if isinstance(config, Config) else Config(cluster=config)
    cluster = full_config.cluster
    if cluster.is_worker_tier_worker():
        raise NotSupported(
            "a worker's configuration can't open a Cluster: use zlayer_native.Worker"
        )
    check_known_cluster(full_config)
    # Imported late, as each mode loads something that others don't need: grpc, or the replica
    # runner.
    match cluster:
        case SingleNode():
            from zlayer_native.node.cluster.modes.single_node import start_single_node

            return await start_single_node(full_config)
        case Raft():
            from zlayer_native.node.cluster.modes.raft import start_raft

            return await start_raft(full_config, cluster)
        case Static():
            from zlayer_native.node.cluster.modes.static import start_static

            return await start_static(full_config, cluster, static_api)
        case WorkerTierServer():
            from zlayer_native.node.cluster.modes.worker_tier import start_worker_tier

            return await start_worker_tier(full_config, cluster, api_addr=api_addr)
    raise NotSupported(f"mode {cluster.mode} can't be opened as a Cluster")


async def _open(config: Configured) -> Cluster:
    if isinstance(config, str | PathLike):
        config = load_config(Path(config))
    elif isinstance(config, Mapping):
        config = Config(**(config if is_document(config) else {"cluster": dict(config)}))
    return await open_cluster(config)


Cluster.opener = _open

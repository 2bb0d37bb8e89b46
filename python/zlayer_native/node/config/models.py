"""The models of the configuration, ready for use.

A model needs the others: `ClusterMode` selects one of the modes, and error messages name the keys
of other blocks. Importing `load` registers them all, so public names are imported from here.
"""

import zlayer_native.node.config.load  # noqa: F401
from zlayer_native.node.config.ca import CaConfig
from zlayer_native.node.config.cluster_mode import ClusterMode
from zlayer_native.node.config.document import (
    Config,
    DnsConfig,
    HttpConfig,
    LogConfig,
    ServicesConfig,
)
from zlayer_native.node.config.peers import RaftPeer, StaticPeer
from zlayer_native.node.config.raft import Raft
from zlayer_native.node.config.single_node import SingleNode
from zlayer_native.node.config.static import Static
from zlayer_native.node.config.worker_limits import WorkerLimits
from zlayer_native.node.config.worker_tier import (
    WorkerTier,
    WorkerTierRole,
    WorkerTierServer,
    WorkerTierWorker,
)

__all__ = [
    "CaConfig",
    "ClusterMode",
    "Config",
    "DnsConfig",
    "HttpConfig",
    "LogConfig",
    "Raft",
    "RaftPeer",
    "ServicesConfig",
    "SingleNode",
    "Static",
    "StaticPeer",
    "WorkerLimits",
    "WorkerTier",
    "WorkerTierRole",
    "WorkerTierServer",
    "WorkerTierWorker",
]

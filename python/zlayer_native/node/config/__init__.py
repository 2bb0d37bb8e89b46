"""Configuration: one model for each mode, read from a file, the environment and flags.

    defaults < implied < file < environment < flags

`load_config` returns the values, and `resolve` also returns the origin of each. Validation runs
once and reports all problems together. Public names are imported lazily, because `labels` and
`addresses` are also used by code that does not need pydantic.
"""

from typing import TYPE_CHECKING

from zlayer_native._lazy_exports import export_lazily

if TYPE_CHECKING:  # After a change here, run `make exports`.
    from zlayer_native.model.reporting.origins import Origin as Origin
    from zlayer_native.model.reporting.problems import Advice as Advice
    from zlayer_native.node.config.advice import advise as advise
    from zlayer_native.node.config.ca import CaConfig as CaConfig
    from zlayer_native.node.config.cluster_mode import ClusterMode as ClusterMode
    from zlayer_native.node.config.compat import ClusterConfig as ClusterConfig
    from zlayer_native.node.config.compat import RaftConfig as RaftConfig
    from zlayer_native.node.config.compat import ServerPeer as ServerPeer
    from zlayer_native.node.config.compat import SingleNodeConfig as SingleNodeConfig
    from zlayer_native.node.config.compat import StaticConfig as StaticConfig
    from zlayer_native.node.config.compat import WorkerTierConfig as WorkerTierConfig
    from zlayer_native.node.config.compat import WorkerTierServerConfig as WorkerTierServerConfig
    from zlayer_native.node.config.compat import WorkerTierWorkerConfig as WorkerTierWorkerConfig
    from zlayer_native.node.config.display.rendering import render as render
    from zlayer_native.node.config.display.show import show_resolved as show_resolved
    from zlayer_native.node.config.document import Config as Config
    from zlayer_native.node.config.document import DnsConfig as DnsConfig
    from zlayer_native.node.config.document import HttpConfig as HttpConfig
    from zlayer_native.node.config.document import LogConfig as LogConfig
    from zlayer_native.node.config.document import ServicesConfig as ServicesConfig
    from zlayer_native.node.config.flags import Flag as Flag
    from zlayer_native.node.config.load import Resolved as Resolved
    from zlayer_native.node.config.load import load_config as load_config
    from zlayer_native.node.config.load import resolve as resolve
    from zlayer_native.node.config.peers import RaftPeer as RaftPeer
    from zlayer_native.node.config.peers import StaticPeer as StaticPeer
    from zlayer_native.node.config.raft import Raft as Raft
    from zlayer_native.node.config.single_node import SingleNode as SingleNode
    from zlayer_native.node.config.static import Static as Static
    from zlayer_native.node.config.worker_limits import WorkerLimits as WorkerLimits
    from zlayer_native.node.config.worker_tier import WorkerTier as WorkerTier
    from zlayer_native.node.config.worker_tier import WorkerTierRole as WorkerTierRole
    from zlayer_native.node.config.worker_tier import WorkerTierServer as WorkerTierServer
    from zlayer_native.node.config.worker_tier import WorkerTierWorker as WorkerTierWorker

# All modes and blocks are registered once `load` is imported.
export_lazily(globals(), first="zlayer_native.node.config.load")

"""Configuration: one model for each mode, read from a file, the environment and flags.

    defaults < implied < file < environment < flags

`load_config` returns the values, and `resolve` also returns the origin of each. Validation runs
once and reports all problems together. Public names are imported lazily, because `labels` and
`addresses` are also used by code that does not need pydantic.
"""

lazy from zlayer_native.model.reporting.origins import Origin
lazy from zlayer_native.model.reporting.problems import Advice
lazy from zlayer_native.node.config.advice import advise
lazy from zlayer_native.node.config.display.rendering import render
lazy from zlayer_native.node.config.display.show import show_resolved
lazy from zlayer_native.node.config.flags import Flag
lazy from zlayer_native.node.config.load import Resolved, load_config, resolve
lazy from zlayer_native.node.config.models import (
    CaConfig,
    ClusterMode,
    Config,
    DnsConfig,
    HttpConfig,
    LogConfig,
    Raft,
    RaftPeer,
    ServicesConfig,
    SingleNode,
    Static,
    StaticPeer,
    WorkerLimits,
    WorkerTier,
    WorkerTierRole,
    WorkerTierServer,
    WorkerTierWorker,
)

__all__ = [
    "Advice",
    "CaConfig",
    "ClusterMode",
    "Config",
    "DnsConfig",
    "Flag",
    "HttpConfig",
    "LogConfig",
    "Origin",
    "Raft",
    "RaftPeer",
    "Resolved",
    "ServicesConfig",
    "SingleNode",
    "Static",
    "StaticPeer",
    "WorkerLimits",
    "WorkerTier",
    "WorkerTierRole",
    "WorkerTierServer",
    "WorkerTierWorker",
    "advise",
    "load_config",
    "render",
    "resolve",
    "show_resolved",
]

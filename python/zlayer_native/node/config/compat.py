"""Undocumented aliases from earlier releases, kept permanently."""

from __future__ import annotations

from zlayer_native.node.config import load as _modes  # noqa: F401 - completes the classes below.
from zlayer_native.node.config.cluster_mode import ClusterMode
from zlayer_native.node.config.peers import RaftPeer
from zlayer_native.node.config.raft import Raft
from zlayer_native.node.config.single_node import SingleNode
from zlayer_native.node.config.static import Static
from zlayer_native.node.config.worker_tier import WorkerTier, WorkerTierServer, WorkerTierWorker

ClusterConfig = ClusterMode
RaftConfig = Raft
ServerPeer = RaftPeer
SingleNodeConfig = SingleNode
StaticConfig = Static
WorkerTierConfig = WorkerTier
WorkerTierServerConfig = WorkerTierServer
WorkerTierWorkerConfig = WorkerTierWorker

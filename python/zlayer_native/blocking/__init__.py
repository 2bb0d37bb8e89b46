"""The same cluster for code without asyncio: `with blocking.Cluster.open(config) as cluster: …`.

A `zlayer_native.Cluster` runs on an event loop in a background thread, and calls block until it
responds; reads and writes of values wait directly in the core.
A `with` block can't be cancelled from another thread. If its lock is lost, its writes of values are
refused, the lock's `lost` event is set, and leaving the block raises `LockLost`.
"""

import sys

lazy from zlayer_native.blocking.generated.api_tokens import ClusterApiTokens
lazy from zlayer_native.blocking.generated.apps import ClusterApps
lazy from zlayer_native.blocking.generated.ca import ClusterCa
lazy from zlayer_native.blocking.generated.clients import ClusterClients
lazy from zlayer_native.blocking.generated.connection import Connection
lazy from zlayer_native.blocking.generated.jobs import ClusterJobs
lazy from zlayer_native.blocking.generated.projects import ClusterProjects
lazy from zlayer_native.blocking.generated.raft import ClusterRaft
lazy from zlayer_native.blocking.generated.routes import ClusterRoutes
lazy from zlayer_native.blocking.generated.secrets import ClusterSecrets
lazy from zlayer_native.blocking.generated.services import ClusterServices
lazy from zlayer_native.blocking.generated.tokens import ClusterTokens
lazy from zlayer_native.blocking.generated.volumes import ClusterVolumes
lazy from zlayer_native.blocking.remote import RemoteConnection, connect
lazy from zlayer_native.library.blocking.elections import Leadership
lazy from zlayer_native.library.blocking.iterators import ClosableIterator
lazy from zlayer_native.library.blocking.locks import Lock
lazy from zlayer_native.library.blocking.mirror import Mirror
lazy from zlayer_native.library.blocking.replicated import Replicated
lazy from zlayer_native.library.blocking.values import KV
lazy from zlayer_native.library.blocking.work_queue import WorkQueue

if sys.platform == "linux":
    lazy from zlayer_native.blocking.cluster import Cluster
    lazy from zlayer_native.library.blocking.access import Client, ClusterAccess
else:
    lazy from zlayer_native.model import optional_core

    def __getattr__(name: str) -> object:
        raise optional_core.missing_name(__name__, name, __all__)


__all__ = [
    "KV",
    "Client",
    "ClosableIterator",
    "Cluster",
    "ClusterAccess",
    "ClusterApiTokens",
    "ClusterApps",
    "ClusterCa",
    "ClusterClients",
    "ClusterJobs",
    "ClusterProjects",
    "ClusterRaft",
    "ClusterRoutes",
    "ClusterSecrets",
    "ClusterServices",
    "ClusterTokens",
    "ClusterVolumes",
    "Connection",
    "Leadership",
    "Lock",
    "Mirror",
    "RemoteConnection",
    "Replicated",
    "WorkQueue",
    "connect",
]


def __dir__() -> list[str]:
    return __all__

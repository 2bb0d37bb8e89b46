"""The same cluster for code without asyncio: `with blocking.Cluster.open(config) as cluster: …`.

A `zlayer_native.Cluster` runs on an event loop in a background thread, and calls block until it
responds; reads and writes of values wait directly in the core.
A `with` block can't be cancelled from another thread, so check the lock's `lost` event;
leaving the block raises `LockLost` if the lock was lost.
"""

from typing import TYPE_CHECKING

from zlayer_native._lazy_exports import export_lazily

if TYPE_CHECKING:  # After a change here, run `make exports`.
    from zlayer_native.blocking.access import Client as Client
    from zlayer_native.blocking.access import ClusterAccess as ClusterAccess
    from zlayer_native.blocking.cluster import Cluster as Cluster
    from zlayer_native.blocking.compat import Values as Values
    from zlayer_native.blocking.generated.api_tokens import ClusterApiTokens as ClusterApiTokens
    from zlayer_native.blocking.generated.apps import ClusterApps as ClusterApps
    from zlayer_native.blocking.generated.ca import ClusterCa as ClusterCa
    from zlayer_native.blocking.generated.clients import ClusterClients as ClusterClients
    from zlayer_native.blocking.generated.connection import Connection as Connection
    from zlayer_native.blocking.generated.jobs import ClusterJobs as ClusterJobs
    from zlayer_native.blocking.generated.projects import ClusterProjects as ClusterProjects
    from zlayer_native.blocking.generated.raft import ClusterRaft as ClusterRaft
    from zlayer_native.blocking.generated.routes import ClusterRoutes as ClusterRoutes
    from zlayer_native.blocking.generated.secrets import ClusterSecrets as ClusterSecrets
    from zlayer_native.blocking.generated.services import ClusterServices as ClusterServices
    from zlayer_native.blocking.generated.tokens import ClusterTokens as ClusterTokens
    from zlayer_native.blocking.generated.values import KV as KV
    from zlayer_native.blocking.generated.volumes import ClusterVolumes as ClusterVolumes
    from zlayer_native.blocking.iterators import ClosableIterator as ClosableIterator
    from zlayer_native.blocking.locks import Lock as Lock
    from zlayer_native.blocking.mirror import Mirror as Mirror
    from zlayer_native.blocking.remote import RemoteConnection as RemoteConnection
    from zlayer_native.blocking.remote import connect as connect
    from zlayer_native.blocking.replicated import Replicated as Replicated

export_lazily(globals())

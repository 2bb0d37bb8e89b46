"""A cluster inside a Python process: members, leader, services, locks, elections, keys, values.

    async with Cluster.open(config) as cluster:
        await cluster.wait_ready()

Public names are imported on first use.
"""

from typing import TYPE_CHECKING

from zlayer_native._lazy_exports import export_lazily

if TYPE_CHECKING:  # After a change here, run `make exports`.
    from zlayer_native.client.coordination.election import Leadership as Leadership
    from zlayer_native.client.coordination.kv import KV as KV
    from zlayer_native.client.coordination.lock import Lock as Lock
    from zlayer_native.client.coordination.value_types import ValueChange as ValueChange
    from zlayer_native.client.library.applications import ClusterApps as ClusterApps
    from zlayer_native.client.library.connection import Connection as Connection
    from zlayer_native.client.library.endpoints import Endpoint as Endpoint
    from zlayer_native.client.library.events import Event as Event
    from zlayer_native.client.library.events import EventsCompacted as EventsCompacted
    from zlayer_native.client.library.events import NodeChanged as NodeChanged
    from zlayer_native.client.library.events import NodeEvent as NodeEvent
    from zlayer_native.client.library.events import NodeJoined as NodeJoined
    from zlayer_native.client.library.events import NodeLeft as NodeLeft
    from zlayer_native.client.library.events import NodeRecovered as NodeRecovered
    from zlayer_native.client.library.events import NodeRemoved as NodeRemoved
    from zlayer_native.client.library.events import NodeSuspect as NodeSuspect
    from zlayer_native.client.library.events import NodeUnreachable as NodeUnreachable
    from zlayer_native.client.library.jobs import ClusterJobs as ClusterJobs
    from zlayer_native.client.library.secrets import ClusterSecrets as ClusterSecrets
    from zlayer_native.client.library.secrets import Secret as Secret
    from zlayer_native.client.library.secrets import SecretChange as SecretChange
    from zlayer_native.client.library.service_output import OutputLine as OutputLine
    from zlayer_native.client.library.service_watch import ServiceState as ServiceState
    from zlayer_native.client.library.services import ClusterServices as ClusterServices
    from zlayer_native.client.library.volumes import ClusterVolumes as ClusterVolumes
    from zlayer_native.client.library.volumes import Volume as Volume
    from zlayer_native.client.library.volumes import VolumeAdoption as VolumeAdoption
    from zlayer_native.client.library.volumes import VolumeCopy as VolumeCopy
    from zlayer_native.model.values import KeyValue as KeyValue
    from zlayer_native.model.views.applications import ApplicationMember as ApplicationMember
    from zlayer_native.model.views.applications import ApplicationSummary as ApplicationSummary
    from zlayer_native.model.views.applications import ApplicationView as ApplicationView
    from zlayer_native.model.views.applications import Release as Release
    from zlayer_native.model.views.applied import Applied as Applied
    from zlayer_native.model.views.health import ClusterHealth as ClusterHealth
    from zlayer_native.model.views.health import Finding as Finding
    from zlayer_native.model.views.health import Verdict as Verdict
    from zlayer_native.model.views.jobs import JobChange as JobChange
    from zlayer_native.model.views.jobs import JobRun as JobRun
    from zlayer_native.model.views.jobs import JobSummary as JobSummary
    from zlayer_native.model.views.jobs import JobView as JobView
    from zlayer_native.model.views.jobs import TaskFailure as TaskFailure
    from zlayer_native.model.views.nodes import ExecResult as ExecResult
    from zlayer_native.model.views.nodes import LeaderInfo as LeaderInfo
    from zlayer_native.model.views.nodes import Node as Node
    from zlayer_native.model.views.nodes import StrandedReplica as StrandedReplica
    from zlayer_native.model.views.nodes import Usage as Usage
    from zlayer_native.model.views.queue import OwnerUsage as OwnerUsage
    from zlayer_native.model.views.queue import QueueEntry as QueueEntry
    from zlayer_native.model.views.replica import EndedReplica as EndedReplica
    from zlayer_native.model.views.replica import Replica as Replica
    from zlayer_native.model.views.services import PlacementReason as PlacementReason
    from zlayer_native.model.views.services import ServiceChange as ServiceChange
    from zlayer_native.model.views.services import ServiceSummary as ServiceSummary
    from zlayer_native.model.views.services import ServiceVersion as ServiceVersion
    from zlayer_native.model.views.services import ServiceView as ServiceView
    from zlayer_native.node.cluster.access import ClusterAccess as ClusterAccess
    from zlayer_native.node.cluster.compat import Entry as Entry
    from zlayer_native.node.cluster.compat import EventsLost as EventsLost
    from zlayer_native.node.cluster.compat import Term as Term
    from zlayer_native.node.cluster.compat import Values as Values
    from zlayer_native.node.cluster.modes.open import Cluster as Cluster

export_lazily(globals())

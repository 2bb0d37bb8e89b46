"""A cluster inside a Python process: members, leader, services, locks, elections, keys, values.

    async with Cluster.open(config) as cluster:
        await cluster.wait_ready()

Public names load what they need when they are first used.
"""

from typing import TYPE_CHECKING

from zlayer_native._lazy_exports import LazyExports

if TYPE_CHECKING:
    from zlayer_native.cluster.access import ClusterAccess as ClusterAccess
    from zlayer_native.cluster.application import Applied as Applied
    from zlayer_native.cluster.compat import Entry as Entry
    from zlayer_native.cluster.compat import EventsLost as EventsLost
    from zlayer_native.cluster.compat import Term as Term
    from zlayer_native.cluster.compat import Values as Values
    from zlayer_native.cluster.connection import Connection as Connection
    from zlayer_native.cluster.election import Leadership as Leadership
    from zlayer_native.cluster.endpoints import Endpoint as Endpoint
    from zlayer_native.cluster.events import Event as Event
    from zlayer_native.cluster.events import EventsCompacted as EventsCompacted
    from zlayer_native.cluster.events import NodeChanged as NodeChanged
    from zlayer_native.cluster.events import NodeEvent as NodeEvent
    from zlayer_native.cluster.events import NodeJoined as NodeJoined
    from zlayer_native.cluster.events import NodeLeft as NodeLeft
    from zlayer_native.cluster.events import NodeRecovered as NodeRecovered
    from zlayer_native.cluster.events import NodeRemoved as NodeRemoved
    from zlayer_native.cluster.events import NodeSuspect as NodeSuspect
    from zlayer_native.cluster.events import NodeUnreachable as NodeUnreachable
    from zlayer_native.cluster.health import ClusterHealth as ClusterHealth
    from zlayer_native.cluster.health import Finding as Finding
    from zlayer_native.cluster.health import Verdict as Verdict
    from zlayer_native.cluster.jobs.access import ClusterJobs as ClusterJobs
    from zlayer_native.cluster.jobs.model import JobChange as JobChange
    from zlayer_native.cluster.jobs.model import JobRun as JobRun
    from zlayer_native.cluster.jobs.model import JobSummary as JobSummary
    from zlayer_native.cluster.jobs.model import JobView as JobView
    from zlayer_native.cluster.jobs.model import TaskFailure as TaskFailure
    from zlayer_native.cluster.jobs.queue_model import OwnerUsage as OwnerUsage
    from zlayer_native.cluster.jobs.queue_model import QueueEntry as QueueEntry
    from zlayer_native.cluster.kv import KV as KV
    from zlayer_native.cluster.kv import KeyValue as KeyValue
    from zlayer_native.cluster.kv import ValueChange as ValueChange
    from zlayer_native.cluster.lock import Lock as Lock
    from zlayer_native.cluster.model import ExecResult as ExecResult
    from zlayer_native.cluster.model import LeaderInfo as LeaderInfo
    from zlayer_native.cluster.model import Node as Node
    from zlayer_native.cluster.model import Usage as Usage
    from zlayer_native.cluster.modes.open import Cluster as Cluster
    from zlayer_native.cluster.replica import Replica as Replica
    from zlayer_native.cluster.secrets import ClusterSecrets as ClusterSecrets
    from zlayer_native.cluster.secrets import Secret as Secret
    from zlayer_native.cluster.secrets import SecretChange as SecretChange
    from zlayer_native.cluster.service_model import PlacementReason as PlacementReason
    from zlayer_native.cluster.service_model import ServiceChange as ServiceChange
    from zlayer_native.cluster.service_model import ServiceSummary as ServiceSummary
    from zlayer_native.cluster.service_model import ServiceVersion as ServiceVersion
    from zlayer_native.cluster.service_model import ServiceView as ServiceView
    from zlayer_native.cluster.service_output import OutputLine as OutputLine
    from zlayer_native.cluster.service_watch import ServiceState as ServiceState
    from zlayer_native.cluster.services import ClusterServices as ClusterServices
    from zlayer_native.cluster.volumes import ClusterVolumes as ClusterVolumes
    from zlayer_native.cluster.volumes import Volume as Volume
    from zlayer_native.cluster.volumes import VolumeAdoption as VolumeAdoption
    from zlayer_native.cluster.volumes import VolumeCopy as VolumeCopy

LazyExports(globals())

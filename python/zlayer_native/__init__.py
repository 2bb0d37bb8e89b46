"""Cluster membership and dispatch with a Rust core.

Public names load what they need when they are first used: importing this package pulls in neither
grpc, nor pydantic, nor rich.

PYTEST_DONT_REWRITE: otherwise pytest warns a program that imports this package and then calls it.
"""

from zlayer_native import _moved
from zlayer_native._lazy_exports import LazyExports

# Not from `typing`, which takes longer to import than all the rest. Type checkers know the name.
TYPE_CHECKING = False

__version__: str

if TYPE_CHECKING:
    from zlayer_native import blocking as blocking
    from zlayer_native._bridge.lease import AdaptiveTtlConfig as AdaptiveTtlConfig
    from zlayer_native._bridge.lease import ExpiredLease as ExpiredLease
    from zlayer_native._bridge.lease import LeaseTable as LeaseTable
    from zlayer_native._bridge.logs import enable_core_logging as enable_core_logging
    from zlayer_native.advice import Advice as Advice
    from zlayer_native.client.inside.ports import PortForward as PortForward
    from zlayer_native.client.remote.administration import ServerClock as ServerClock
    from zlayer_native.client.remote.api_tokens import ApiToken as ApiToken
    from zlayer_native.client.remote.api_tokens import ClusterApiTokens as ClusterApiTokens
    from zlayer_native.client.remote.api_tokens import NewApiToken as NewApiToken
    from zlayer_native.client.remote.ca import CaStatus as CaStatus
    from zlayer_native.client.remote.ca import Certificate as Certificate
    from zlayer_native.client.remote.ca import ClusterCa as ClusterCa
    from zlayer_native.client.remote.clients import ClientInfo as ClientInfo
    from zlayer_native.client.remote.clients import ClusterClients as ClusterClients
    from zlayer_native.client.remote.connection import RemoteConnection as RemoteConnection
    from zlayer_native.client.remote.connection import connect as connect
    from zlayer_native.client.remote.projects import ClusterProjects as ClusterProjects
    from zlayer_native.client.remote.projects import Project as Project
    from zlayer_native.client.remote.raft import Backup as Backup
    from zlayer_native.client.remote.raft import ClusterRaft as ClusterRaft
    from zlayer_native.client.remote.raft import FeatureLevel as FeatureLevel
    from zlayer_native.client.remote.raft import ServerInfo as ServerInfo
    from zlayer_native.client.remote.routes import ClusterRoutes as ClusterRoutes
    from zlayer_native.client.remote.routes import RouteInfo as RouteInfo
    from zlayer_native.client.remote.tokens import ClusterTokens as ClusterTokens
    from zlayer_native.client.remote.tokens import JoinToken as JoinToken
    from zlayer_native.client.remote.tokens import NewJoinToken as NewJoinToken
    from zlayer_native.errors import ApiError as ApiError
    from zlayer_native.errors import ApplicationNotFound as ApplicationNotFound
    from zlayer_native.errors import ArtifactError as ArtifactError
    from zlayer_native.errors import BindingEnded as BindingEnded
    from zlayer_native.errors import Closed as Closed
    from zlayer_native.errors import ConfigError as ConfigError
    from zlayer_native.errors import CoreError as CoreError
    from zlayer_native.errors import CoreStopped as CoreStopped
    from zlayer_native.errors import DrainTimeout as DrainTimeout
    from zlayer_native.errors import EnrollmentError as EnrollmentError
    from zlayer_native.errors import ExecTimeout as ExecTimeout
    from zlayer_native.errors import FeatureLevelHeld as FeatureLevelHeld
    from zlayer_native.errors import FeatureLevelNotSpoken as FeatureLevelNotSpoken
    from zlayer_native.errors import FeatureLevelTooLow as FeatureLevelTooLow
    from zlayer_native.errors import FolderInUse as FolderInUse
    from zlayer_native.errors import ForkedProcess as ForkedProcess
    from zlayer_native.errors import IdentityError as IdentityError
    from zlayer_native.errors import IdentityInUse as IdentityInUse
    from zlayer_native.errors import InvalidRequest as InvalidRequest
    from zlayer_native.errors import JobFailed as JobFailed
    from zlayer_native.errors import JobNotFound as JobNotFound
    from zlayer_native.errors import JobTimeout as JobTimeout
    from zlayer_native.errors import KeyInUse as KeyInUse
    from zlayer_native.errors import KeyUnknown as KeyUnknown
    from zlayer_native.errors import LabelNotPermitted as LabelNotPermitted
    from zlayer_native.errors import LeaseError as LeaseError
    from zlayer_native.errors import LeaseTableFull as LeaseTableFull
    from zlayer_native.errors import LimitReached as LimitReached
    from zlayer_native.errors import LoadError as LoadError
    from zlayer_native.errors import LockHeld as LockHeld
    from zlayer_native.errors import LockLost as LockLost
    from zlayer_native.errors import LockTimeout as LockTimeout
    from zlayer_native.errors import MembershipChangeRefused as MembershipChangeRefused
    from zlayer_native.errors import NodeNotFound as NodeNotFound
    from zlayer_native.errors import NoLeader as NoLeader
    from zlayer_native.errors import NoQuorum as NoQuorum
    from zlayer_native.errors import NotAssigned as NotAssigned
    from zlayer_native.errors import NotGranted as NotGranted
    from zlayer_native.errors import NotLeader as NotLeader
    from zlayer_native.errors import NotOwner as NotOwner
    from zlayer_native.errors import NotSupported as NotSupported
    from zlayer_native.errors import OutcomeUnknown as OutcomeUnknown
    from zlayer_native.errors import Overloaded as Overloaded
    from zlayer_native.errors import ProjectInUse as ProjectInUse
    from zlayer_native.errors import ProjectNotFound as ProjectNotFound
    from zlayer_native.errors import ProofRefused as ProofRefused
    from zlayer_native.errors import Refused as Refused
    from zlayer_native.errors import RemovedFromCluster as RemovedFromCluster
    from zlayer_native.errors import RevisionMismatch as RevisionMismatch
    from zlayer_native.errors import RolloutFailed as RolloutFailed
    from zlayer_native.errors import RolloutTimeout as RolloutTimeout
    from zlayer_native.errors import SecretInUse as SecretInUse
    from zlayer_native.errors import SecretNotFound as SecretNotFound
    from zlayer_native.errors import ServerCopied as ServerCopied
    from zlayer_native.errors import ServerIdTaken as ServerIdTaken
    from zlayer_native.errors import ServerNotFound as ServerNotFound
    from zlayer_native.errors import ServerRemoved as ServerRemoved
    from zlayer_native.errors import ServiceBusy as ServiceBusy
    from zlayer_native.errors import ServiceNotFound as ServiceNotFound
    from zlayer_native.errors import StaleLease as StaleLease
    from zlayer_native.errors import TokenExists as TokenExists
    from zlayer_native.errors import TokenInvalid as TokenInvalid
    from zlayer_native.errors import TokenNotFound as TokenNotFound
    from zlayer_native.errors import TokenUsedUp as TokenUsedUp
    from zlayer_native.errors import Unreachable as Unreachable
    from zlayer_native.errors import VersionNotFound as VersionNotFound
    from zlayer_native.errors import VolumeInUse as VolumeInUse
    from zlayer_native.errors import VolumeNotFound as VolumeNotFound
    from zlayer_native.errors import WatchCompacted as WatchCompacted
    from zlayer_native.errors import WorkerRemoved as WorkerRemoved
    from zlayer_native.errors import ZLayerError as ZLayerError
    from zlayer_native.model.jobs.declaration import Job as Job
    from zlayer_native.model.jobs.reading import read_jobs as read_jobs
    from zlayer_native.model.services import Service as Service
    from zlayer_native.model.services import read_services as read_services
    from zlayer_native.model.version import VERSION as __version__  # noqa: F401, N811
    from zlayer_native.node.cluster import KV as KV
    from zlayer_native.node.cluster import ApplicationMember as ApplicationMember
    from zlayer_native.node.cluster import ApplicationSummary as ApplicationSummary
    from zlayer_native.node.cluster import ApplicationView as ApplicationView
    from zlayer_native.node.cluster import Applied as Applied
    from zlayer_native.node.cluster import Cluster as Cluster
    from zlayer_native.node.cluster import ClusterAccess as ClusterAccess
    from zlayer_native.node.cluster import ClusterApps as ClusterApps
    from zlayer_native.node.cluster import ClusterHealth as ClusterHealth
    from zlayer_native.node.cluster import ClusterJobs as ClusterJobs
    from zlayer_native.node.cluster import ClusterSecrets as ClusterSecrets
    from zlayer_native.node.cluster import ClusterServices as ClusterServices
    from zlayer_native.node.cluster import ClusterVolumes as ClusterVolumes
    from zlayer_native.node.cluster import Connection as Connection
    from zlayer_native.node.cluster import EndedReplica as EndedReplica
    from zlayer_native.node.cluster import Endpoint as Endpoint
    from zlayer_native.node.cluster import Event as Event
    from zlayer_native.node.cluster import EventsCompacted as EventsCompacted
    from zlayer_native.node.cluster import ExecResult as ExecResult
    from zlayer_native.node.cluster import Finding as Finding
    from zlayer_native.node.cluster import JobChange as JobChange
    from zlayer_native.node.cluster import JobRun as JobRun
    from zlayer_native.node.cluster import JobSummary as JobSummary
    from zlayer_native.node.cluster import JobView as JobView
    from zlayer_native.node.cluster import KeyValue as KeyValue
    from zlayer_native.node.cluster import LeaderInfo as LeaderInfo
    from zlayer_native.node.cluster import Leadership as Leadership
    from zlayer_native.node.cluster import Lock as Lock
    from zlayer_native.node.cluster import Node as Node
    from zlayer_native.node.cluster import NodeChanged as NodeChanged
    from zlayer_native.node.cluster import NodeEvent as NodeEvent
    from zlayer_native.node.cluster import NodeJoined as NodeJoined
    from zlayer_native.node.cluster import NodeLeft as NodeLeft
    from zlayer_native.node.cluster import NodeRecovered as NodeRecovered
    from zlayer_native.node.cluster import NodeRemoved as NodeRemoved
    from zlayer_native.node.cluster import NodeSuspect as NodeSuspect
    from zlayer_native.node.cluster import NodeUnreachable as NodeUnreachable
    from zlayer_native.node.cluster import OutputLine as OutputLine
    from zlayer_native.node.cluster import OwnerUsage as OwnerUsage
    from zlayer_native.node.cluster import PlacementReason as PlacementReason
    from zlayer_native.node.cluster import QueueEntry as QueueEntry
    from zlayer_native.node.cluster import Release as Release
    from zlayer_native.node.cluster import Replica as Replica
    from zlayer_native.node.cluster import Secret as Secret
    from zlayer_native.node.cluster import SecretChange as SecretChange
    from zlayer_native.node.cluster import ServiceChange as ServiceChange
    from zlayer_native.node.cluster import ServiceState as ServiceState
    from zlayer_native.node.cluster import ServiceSummary as ServiceSummary
    from zlayer_native.node.cluster import ServiceVersion as ServiceVersion
    from zlayer_native.node.cluster import ServiceView as ServiceView
    from zlayer_native.node.cluster import StrandedReplica as StrandedReplica
    from zlayer_native.node.cluster import TaskFailure as TaskFailure
    from zlayer_native.node.cluster import Usage as Usage
    from zlayer_native.node.cluster import ValueChange as ValueChange
    from zlayer_native.node.cluster import Verdict as Verdict
    from zlayer_native.node.cluster import Volume as Volume
    from zlayer_native.node.cluster import VolumeAdoption as VolumeAdoption
    from zlayer_native.node.cluster import VolumeCopy as VolumeCopy
    from zlayer_native.node.cluster.compat import Entry as Entry
    from zlayer_native.node.cluster.compat import EventsLost as EventsLost
    from zlayer_native.node.cluster.compat import Term as Term
    from zlayer_native.node.config import CaConfig as CaConfig
    from zlayer_native.node.config import ClusterMode as ClusterMode
    from zlayer_native.node.config import Config as Config
    from zlayer_native.node.config import DnsConfig as DnsConfig
    from zlayer_native.node.config import HttpConfig as HttpConfig
    from zlayer_native.node.config import LogConfig as LogConfig
    from zlayer_native.node.config import Raft as Raft
    from zlayer_native.node.config import RaftPeer as RaftPeer
    from zlayer_native.node.config import ServicesConfig as ServicesConfig
    from zlayer_native.node.config import SingleNode as SingleNode
    from zlayer_native.node.config import Static as Static
    from zlayer_native.node.config import StaticPeer as StaticPeer
    from zlayer_native.node.config import WorkerLimits as WorkerLimits
    from zlayer_native.node.config import WorkerTier as WorkerTier
    from zlayer_native.node.config import WorkerTierRole as WorkerTierRole
    from zlayer_native.node.config import WorkerTierServer as WorkerTierServer
    from zlayer_native.node.config import WorkerTierWorker as WorkerTierWorker
    from zlayer_native.node.config import load_config as load_config
    from zlayer_native.node.config.compat import ClusterConfig as ClusterConfig
    from zlayer_native.node.worker.client import Client as Client
    from zlayer_native.node.worker.state import WorkerState as WorkerState
    from zlayer_native.node.worker.worker import Worker as Worker
    from zlayer_native.replicas.attached.assignment import Assignment as Assignment
    from zlayer_native.testing import ManualClock as ManualClock

_moved.install()
_EXPORTS = LazyExports(globals())

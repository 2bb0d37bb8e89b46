"""Locks, leader election and shared values for Python programs, and a cluster manager.

Most programs need only these names:

* `Cluster` runs a server inside this process, and `Client` connects to servers that run elsewhere.
  The module `blocking` has both without asyncio.
* `Lock` is a cluster-wide lock, from `cluster.lock(name)`.
* `Leadership` is one term as the leader, from `cluster.elect(name)`.
* `KV` is the key-value store `cluster.values`, and `KeyValue` is one of its entries.
* `Replicated` and `command` declare an object whose state all processes share.
* `LockTimeout` and `LockLost` are the errors of a lock. `ZLayerError` is the base of all errors.

The other names are for services, jobs, workers, configuration and administration. Each name is
imported on first use.

PYTEST_DONT_REWRITE: otherwise pytest warns a program that imports this package and then calls it.
"""

import sys

lazy from zlayer_native import blocking
lazy from zlayer_native.advice import Advice
lazy from zlayer_native.client.connection.applications import ClusterApps
lazy from zlayer_native.client.connection.connection import Connection
lazy from zlayer_native.client.connection.jobs import ClusterJobs
lazy from zlayer_native.client.connection.secrets import ClusterSecrets, Secret, SecretChange
lazy from zlayer_native.client.connection.service_output import OutputLine
lazy from zlayer_native.client.connection.services import ClusterServices
lazy from zlayer_native.client.connection.volumes import (
    ClusterVolumes,
    Volume,
    VolumeAdoption,
    VolumeCopy,
)
lazy from zlayer_native.client.inside.ports import PortForward
lazy from zlayer_native.client.remote.administration import ServerClock
lazy from zlayer_native.client.remote.api_tokens import ApiToken, ClusterApiTokens, NewApiToken
lazy from zlayer_native.client.remote.ca import CaStatus, Certificate, ClusterCa
lazy from zlayer_native.client.remote.clients import ClientInfo, ClusterClients
lazy from zlayer_native.client.remote.connection import RemoteConnection, connect
lazy from zlayer_native.client.remote.projects import ClusterProjects, Project
lazy from zlayer_native.client.remote.raft import Backup, ClusterRaft, FeatureLevel, ServerInfo
lazy from zlayer_native.client.remote.routes import ClusterRoutes, RouteInfo
lazy from zlayer_native.client.remote.tokens import ClusterTokens, JoinToken, NewJoinToken
lazy from zlayer_native.errors import (
    ApiError,
    ApplicationNotFound,
    ArtifactError,
    BindingEnded,
    ClassMismatch,
    Closed,
    ConfigError,
    CopyDiverged,
    CoreError,
    CoreStopped,
    CounterOverflow,
    DrainTimeout,
    EnrollmentError,
    EntryTooLarge,
    ExecTimeout,
    FeatureLevelHeld,
    FeatureLevelNotSpoken,
    FeatureLevelTooLow,
    FolderInUse,
    FolderNotEmpty,
    ForkedProcess,
    IdentityError,
    IdentityInUse,
    InvalidRequest,
    InvalidTtl,
    JobFailed,
    JobNotFound,
    JobTimeout,
    KeyInUse,
    KeyUnknown,
    LabelNotPermitted,
    LeaseError,
    LeaseTableFull,
    LimitReached,
    LoadError,
    LockHeld,
    LockLost,
    LockNotHeld,
    LockTimeout,
    MembershipChangeRefused,
    NestedLock,
    NodeNotFound,
    NoLeader,
    NoQuorum,
    NotACounter,
    NotARaftLog,
    NotAssigned,
    NotGranted,
    NotLeader,
    NotOwner,
    NotSupported,
    OutcomeUnknown,
    Overloaded,
    ProjectInUse,
    ProjectNotFound,
    ProofRefused,
    QueueEmpty,
    RaftLogDamaged,
    RaftLogError,
    RaftLogFailed,
    RaftLogFull,
    RaftLogGap,
    RaftLogInUse,
    RaftLogReadOnly,
    Refused,
    RemovedFromCluster,
    ReplicationError,
    RevisionMismatch,
    RolloutFailed,
    RolloutTimeout,
    SecretInUse,
    SecretNotFound,
    ServerCopied,
    ServerIdTaken,
    ServerNotFound,
    ServerRemoved,
    ServiceBusy,
    ServiceNotFound,
    StaleLease,
    StoreFull,
    Superseded,
    TokenExists,
    TokenInvalid,
    TokenNotFound,
    TokenUsedUp,
    Unreachable,
    VersionNotFound,
    VolumeInUse,
    VolumeNotFound,
    WatchCompacted,
    WorkerRemoved,
    ZLayerError,
)
lazy from zlayer_native.library.discovery.endpoints import Endpoint
lazy from zlayer_native.library.discovery.events import (
    Event,
    EventsCompacted,
    NodeChanged,
    NodeEvent,
    NodeJoined,
    NodeLeft,
    NodeRecovered,
    NodeRemoved,
    NodeSuspect,
    NodeUnreachable,
)
lazy from zlayer_native.library.discovery.service_watch import ServiceState
lazy from zlayer_native.library.locks.election import Leadership
lazy from zlayer_native.library.locks.lock import Lock
lazy from zlayer_native.library.recipes.stored_queue import ClaimedItem, QueueItem
lazy from zlayer_native.library.recipes.work_queue import WorkQueue
lazy from zlayer_native.library.replicated.model import Replicated, command
lazy from zlayer_native.library.values.kv import KV
lazy from zlayer_native.library.values.mirror import Mirror
lazy from zlayer_native.library.values.value_types import (
    ChangeBatch,
    CounterValue,
    ValueChange,
    ValueSnapshot,
)
lazy from zlayer_native.model.jobs.declaration import Job
lazy from zlayer_native.model.jobs.reading import read_jobs
lazy from zlayer_native.model.services import Service, read_services
lazy from zlayer_native.model.values import KeyValue
lazy from zlayer_native.model.version import VERSION as __version__  # noqa: N811
lazy from zlayer_native.model.views.applications import (
    ApplicationMember,
    ApplicationSummary,
    ApplicationView,
    Release,
)
lazy from zlayer_native.model.views.applied import Applied
lazy from zlayer_native.model.views.health import ClusterHealth, Finding, Verdict
lazy from zlayer_native.model.views.jobs import JobChange, JobRun, JobSummary, JobView, TaskFailure
lazy from zlayer_native.model.views.locks import LockHolder
lazy from zlayer_native.model.views.nodes import (
    ExecResult,
    LeaderInfo,
    Node,
    StrandedReplica,
    Usage,
)
lazy from zlayer_native.model.views.queue import OwnerUsage, QueueEntry
lazy from zlayer_native.model.views.replica import EndedReplica, Replica
lazy from zlayer_native.model.views.services import (
    PlacementReason,
    ServiceChange,
    ServiceSummary,
    ServiceVersion,
    ServiceView,
)
lazy from zlayer_native.node.config import (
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
    load_config,
)
lazy from zlayer_native.testing import ManualClock

if sys.platform == "linux":
    lazy from zlayer_native._bridge.lease import AdaptiveTtlConfig, ExpiredLease, LeaseTable
    lazy from zlayer_native._bridge.logs import enable_core_logging
    lazy from zlayer_native._bridge.raft_log import RaftLog, RaftLogRepair
    lazy from zlayer_native.library.access import ClusterAccess
    lazy from zlayer_native.library.client import Client
    lazy from zlayer_native.node.cluster.modes.open import Cluster
    lazy from zlayer_native.node.worker.state import WorkerState
    lazy from zlayer_native.node.worker.worker import Worker
    lazy from zlayer_native.replicas.attached.assignment import Assignment
else:
    lazy from zlayer_native.model import optional_core

    def __getattr__(name: str) -> object:
        raise optional_core.missing_name(__name__, name, __all__)


__all__ = [
    "KV",
    "AdaptiveTtlConfig",
    "Advice",
    "ApiError",
    "ApiToken",
    "ApplicationMember",
    "ApplicationNotFound",
    "ApplicationSummary",
    "ApplicationView",
    "Applied",
    "ArtifactError",
    "Assignment",
    "Backup",
    "BindingEnded",
    "CaConfig",
    "CaStatus",
    "Certificate",
    "ChangeBatch",
    "ClaimedItem",
    "ClassMismatch",
    "Client",
    "ClientInfo",
    "Closed",
    "Cluster",
    "ClusterAccess",
    "ClusterApiTokens",
    "ClusterApps",
    "ClusterCa",
    "ClusterClients",
    "ClusterHealth",
    "ClusterJobs",
    "ClusterMode",
    "ClusterProjects",
    "ClusterRaft",
    "ClusterRoutes",
    "ClusterSecrets",
    "ClusterServices",
    "ClusterTokens",
    "ClusterVolumes",
    "Config",
    "ConfigError",
    "Connection",
    "CopyDiverged",
    "CoreError",
    "CoreStopped",
    "CounterOverflow",
    "CounterValue",
    "DnsConfig",
    "DrainTimeout",
    "EndedReplica",
    "Endpoint",
    "EnrollmentError",
    "EntryTooLarge",
    "Event",
    "EventsCompacted",
    "ExecResult",
    "ExecTimeout",
    "ExpiredLease",
    "FeatureLevel",
    "FeatureLevelHeld",
    "FeatureLevelNotSpoken",
    "FeatureLevelTooLow",
    "Finding",
    "FolderInUse",
    "FolderNotEmpty",
    "ForkedProcess",
    "HttpConfig",
    "IdentityError",
    "IdentityInUse",
    "InvalidRequest",
    "InvalidTtl",
    "Job",
    "JobChange",
    "JobFailed",
    "JobNotFound",
    "JobRun",
    "JobSummary",
    "JobTimeout",
    "JobView",
    "JoinToken",
    "KeyInUse",
    "KeyUnknown",
    "KeyValue",
    "LabelNotPermitted",
    "LeaderInfo",
    "Leadership",
    "LeaseError",
    "LeaseTable",
    "LeaseTableFull",
    "LimitReached",
    "LoadError",
    "Lock",
    "LockHeld",
    "LockHolder",
    "LockLost",
    "LockNotHeld",
    "LockTimeout",
    "LogConfig",
    "ManualClock",
    "MembershipChangeRefused",
    "Mirror",
    "NestedLock",
    "NewApiToken",
    "NewJoinToken",
    "NoLeader",
    "NoQuorum",
    "Node",
    "NodeChanged",
    "NodeEvent",
    "NodeJoined",
    "NodeLeft",
    "NodeNotFound",
    "NodeRecovered",
    "NodeRemoved",
    "NodeSuspect",
    "NodeUnreachable",
    "NotACounter",
    "NotARaftLog",
    "NotAssigned",
    "NotGranted",
    "NotLeader",
    "NotOwner",
    "NotSupported",
    "OutcomeUnknown",
    "OutputLine",
    "Overloaded",
    "OwnerUsage",
    "PlacementReason",
    "PortForward",
    "Project",
    "ProjectInUse",
    "ProjectNotFound",
    "ProofRefused",
    "QueueEmpty",
    "QueueEntry",
    "QueueItem",
    "Raft",
    "RaftLog",
    "RaftLogDamaged",
    "RaftLogError",
    "RaftLogFailed",
    "RaftLogFull",
    "RaftLogGap",
    "RaftLogInUse",
    "RaftLogReadOnly",
    "RaftLogRepair",
    "RaftPeer",
    "Refused",
    "Release",
    "RemoteConnection",
    "RemovedFromCluster",
    "Replica",
    "Replicated",
    "ReplicationError",
    "RevisionMismatch",
    "RolloutFailed",
    "RolloutTimeout",
    "RouteInfo",
    "Secret",
    "SecretChange",
    "SecretInUse",
    "SecretNotFound",
    "ServerClock",
    "ServerCopied",
    "ServerIdTaken",
    "ServerInfo",
    "ServerNotFound",
    "ServerRemoved",
    "Service",
    "ServiceBusy",
    "ServiceChange",
    "ServiceNotFound",
    "ServiceState",
    "ServiceSummary",
    "ServiceVersion",
    "ServiceView",
    "ServicesConfig",
    "SingleNode",
    "StaleLease",
    "Static",
    "StaticPeer",
    "StoreFull",
    "StrandedReplica",
    "Superseded",
    "TaskFailure",
    "TokenExists",
    "TokenInvalid",
    "TokenNotFound",
    "TokenUsedUp",
    "Unreachable",
    "Usage",
    "ValueChange",
    "ValueSnapshot",
    "Verdict",
    "VersionNotFound",
    "Volume",
    "VolumeAdoption",
    "VolumeCopy",
    "VolumeInUse",
    "VolumeNotFound",
    "WatchCompacted",
    "WorkQueue",
    "Worker",
    "WorkerLimits",
    "WorkerRemoved",
    "WorkerState",
    "WorkerTier",
    "WorkerTierRole",
    "WorkerTierServer",
    "WorkerTierWorker",
    "ZLayerError",
    "__version__",
    "blocking",
    "command",
    "connect",
    "enable_core_logging",
    "load_config",
    "read_jobs",
    "read_services",
]


def __dir__() -> list[str]:
    return __all__

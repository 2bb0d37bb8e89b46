"""All errors that zlayer-native raises, as one tree.

    ZLayerError
    ├── ConfigError (ValueError)          .problems
    ├── NotSupported                      this version lacks the mode or operation
    ├── IdentityError                     CA, keys, certificates and their files
    │   └── FolderInUse                   another process has this identity folder
    ├── EnrollmentError                   .code .retryable
    │   ├── ProofRefused                  a renewal did not prove the old key
    │   ├── WorkerRemoved                 the cluster has removed this node
    │   └── IdentityInUse                 a copy of this identity took the session over
    ├── Refused                           .code: a command was refused, nothing was changed
    │   ├── TokenInvalid
    │   ├── TokenUsedUp
    │   ├── TokenExists
    │   ├── TokenNotFound
    │   ├── LabelNotPermitted
    │   ├── KeyInUse
    │   ├── KeyUnknown
    │   ├── NodeNotFound
    │   ├── ServerIdTaken
    │   ├── ServerNotFound
    │   ├── ServerRemoved
    │   ├── FeatureLevelTooLow
    │   ├── FeatureLevelNotSpoken
    │   ├── FeatureLevelHeld
    │   ├── RevisionMismatch              .revision: revision of the key
    │   ├── LockHeld                      .owner .fence: the holder
    │   ├── LockNotHeld (LockLost)        .fence: a lock that the write needs has ended
    │   ├── LimitReached
    │   │   └── StoreFull
    │   ├── InvalidTtl (ValueError)
    │   ├── NotACounter
    │   ├── CounterOverflow
    │   ├── NotGranted
    │   ├── BindingEnded
    │   ├── ProjectNotFound
    │   ├── ProjectInUse
    │   ├── NotOwner
    │   ├── ServiceNotFound
    │   ├── VersionNotFound
    │   ├── ServiceBusy
    │   ├── Superseded
    │   ├── JobNotFound
    │   ├── ApplicationNotFound
    │   ├── SecretNotFound
    │   ├── SecretInUse
    │   ├── VolumeNotFound
    │   ├── VolumeInUse
    │   ├── NotAssigned
    │   └── InvalidRequest
    ├── ArtifactError                     .reason: an artifact could not be stored or fetched
    ├── NotLeader                         .leader_id
    ├── NoLeader
    │   └── NoQuorum                      too few voters are reachable
    ├── OutcomeUnknown                    a command may or may not be committed
    ├── WatchCompacted                    the changes that a watch needs are no longer kept
    ├── LockLost                          a lock was lost, and its block was cancelled
    ├── LockTimeout (TimeoutError)        .owner .fence: another process held the lock
    │   ├── NestedLock                    this thread or task already holds the lock
    │   └── QueueEmpty                    a work queue had no item in time
    ├── ReplicationError                  of replicated objects
    │   ├── CopyDiverged                  a copy was changed outside a command
    │   └── ClassMismatch                 a copy's class does not fit the stored object
    ├── RolloutFailed                     .phase: an update was rolled back, or is held
    ├── RolloutTimeout (TimeoutError)     a rollout is not done yet, and continues
    ├── JobFailed                         .run .state: a run failed or was cancelled
    ├── JobTimeout (TimeoutError)         a run has not ended yet, and continues
    ├── ExecTimeout (TimeoutError)        .stdout .stderr: a command hit its time limit
    ├── DrainTimeout (TimeoutError)       .replicas: left on the node; the drain continues
    ├── MembershipChangeRefused           .code: the set of servers was not changed
    ├── Overloaded                        a bounded queue is full; try again later
    ├── LeaseError
    │   ├── LeaseTableFull
    │   └── StaleLease                    .handle
    ├── RaftLogError
    │   ├── RaftLogInUse
    │   ├── NotARaftLog
    │   ├── RaftLogDamaged
    │   ├── RaftLogGap
    │   ├── EntryTooLarge
    │   ├── RaftLogFull
    │   ├── RaftLogReadOnly
    │   ├── FolderNotEmpty
    │   └── RaftLogFailed                 .is_final
    ├── CoreError                         the Rust core could not start or do what was asked
    │   └── CoreStopped                   the core stopped permanently (fail-stop)
    │       ├── RemovedFromCluster        because this server was removed
    │       ├── ServerCopied              because another machine runs as this server
    │       └── Closed                    because this program has closed it
    ├── ForkedProcess                     a handle was used in a forked child
    ├── LoadError                         the load generator could not run
    └── ApiError                          .status .code .hint: an HTTP API refused a request
        └── Unreachable                   nothing answered at that address

Messages say what failed, where, and how to fix it. Errors can be pickled. Import them from this
package: its modules only group them by subject.
"""

from zlayer_native._public import public
from zlayer_native.errors.api import ApiError, Unreachable
from zlayer_native.errors.base import ConfigError, NotSupported, ZLayerError
from zlayer_native.errors.cluster import (
    MEMBERSHIP_CODES,
    PASSING,
    LockLost,
    LockTimeout,
    MembershipChangeRefused,
    NestedLock,
    NoLeader,
    NoQuorum,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    QueueEmpty,
    WatchCompacted,
)
from zlayer_native.errors.core import (
    Closed,
    CoreError,
    CoreStopped,
    ForkedProcess,
    LoadError,
    RemovedFromCluster,
    ServerCopied,
)
from zlayer_native.errors.identity import (
    EnrollmentError,
    FolderInUse,
    IdentityError,
    IdentityInUse,
    ProofRefused,
    WorkerRemoved,
)
from zlayer_native.errors.leases import LeaseError, LeaseTableFull, StaleLease
from zlayer_native.errors.raft_log import (
    EntryTooLarge,
    FolderNotEmpty,
    NotARaftLog,
    RaftLogDamaged,
    RaftLogError,
    RaftLogFailed,
    RaftLogFull,
    RaftLogGap,
    RaftLogInUse,
    RaftLogReadOnly,
)
from zlayer_native.errors.refusals import (
    REFUSALS,
    ApplicationNotFound,
    BindingEnded,
    CounterOverflow,
    FeatureLevelHeld,
    FeatureLevelNotSpoken,
    FeatureLevelTooLow,
    InvalidRequest,
    InvalidTtl,
    JobNotFound,
    KeyInUse,
    KeyUnknown,
    LabelNotPermitted,
    LimitReached,
    LockHeld,
    LockNotHeld,
    NodeNotFound,
    NotACounter,
    NotAssigned,
    NotGranted,
    NotOwner,
    ProjectInUse,
    ProjectNotFound,
    Refused,
    RevisionMismatch,
    SecretInUse,
    SecretNotFound,
    ServerIdTaken,
    ServerNotFound,
    ServerRemoved,
    ServiceBusy,
    ServiceNotFound,
    StoreFull,
    Superseded,
    TokenExists,
    TokenInvalid,
    TokenNotFound,
    TokenUsedUp,
    VersionNotFound,
    VolumeInUse,
    VolumeNotFound,
)
from zlayer_native.errors.replicated import (
    ClassMismatch,
    CopyDiverged,
    ReplicationError,
)
from zlayer_native.errors.workloads import (
    ArtifactError,
    DrainTimeout,
    ExecTimeout,
    JobFailed,
    JobTimeout,
    RolloutFailed,
    RolloutTimeout,
)

__all__ = [
    "MEMBERSHIP_CODES",
    "PASSING",
    "REFUSALS",
    "ApiError",
    "ApplicationNotFound",
    "ArtifactError",
    "BindingEnded",
    "ClassMismatch",
    "Closed",
    "ConfigError",
    "CopyDiverged",
    "CoreError",
    "CoreStopped",
    "CounterOverflow",
    "DrainTimeout",
    "EnrollmentError",
    "EntryTooLarge",
    "ExecTimeout",
    "FeatureLevelHeld",
    "FeatureLevelNotSpoken",
    "FeatureLevelTooLow",
    "FolderInUse",
    "FolderNotEmpty",
    "ForkedProcess",
    "IdentityError",
    "IdentityInUse",
    "InvalidRequest",
    "InvalidTtl",
    "JobFailed",
    "JobNotFound",
    "JobTimeout",
    "KeyInUse",
    "KeyUnknown",
    "LabelNotPermitted",
    "LeaseError",
    "LeaseTableFull",
    "LimitReached",
    "LoadError",
    "LockHeld",
    "LockLost",
    "LockNotHeld",
    "LockTimeout",
    "MembershipChangeRefused",
    "NestedLock",
    "NoLeader",
    "NoQuorum",
    "NodeNotFound",
    "NotACounter",
    "NotARaftLog",
    "NotAssigned",
    "NotGranted",
    "NotLeader",
    "NotOwner",
    "NotSupported",
    "OutcomeUnknown",
    "Overloaded",
    "ProjectInUse",
    "ProjectNotFound",
    "ProofRefused",
    "QueueEmpty",
    "RaftLogDamaged",
    "RaftLogError",
    "RaftLogFailed",
    "RaftLogFull",
    "RaftLogGap",
    "RaftLogInUse",
    "RaftLogReadOnly",
    "Refused",
    "RemovedFromCluster",
    "ReplicationError",
    "RevisionMismatch",
    "RolloutFailed",
    "RolloutTimeout",
    "SecretInUse",
    "SecretNotFound",
    "ServerCopied",
    "ServerIdTaken",
    "ServerNotFound",
    "ServerRemoved",
    "ServersUnchanged",
    "ServiceBusy",
    "ServiceNotFound",
    "StaleLease",
    "StoreFull",
    "Superseded",
    "TokenExists",
    "TokenInvalid",
    "TokenNotFound",
    "TokenUsedUp",
    "Unreachable",
    "VersionNotFound",
    "VolumeInUse",
    "VolumeNotFound",
    "WatchCompacted",
    "WorkerRemoved",
    "ZLayerError",
]

# Tracebacks and pickles name each error as `zlayer_native.NAME`.
for _class in (*globals().values(),):
    if isinstance(_class, type) and issubclass(_class, ZLayerError):
        public(_class)

# An alias from an earlier release. It is not in a `compat` module, which this one may not import.
ServersUnchanged = MembershipChangeRefused

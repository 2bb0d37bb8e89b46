"""All errors that zlayer-native raises, as one tree.

    ZLayerError
    ├── ConfigError (ValueError)          .problems
    ├── NotSupported                      a mode or a verb that this version does not have
    ├── IdentityError                     CA, keys, certificates and their files
    │   └── FolderInUse                   another process has this identity folder
    ├── EnrollmentError                   .code .retryable
    │   ├── ProofRefused                  a renewal whose proof does not hold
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
    │   ├── LimitReached
    │   ├── ProjectNotFound
    │   ├── ProjectInUse
    │   ├── NotOwner
    │   ├── ServiceNotFound
    │   ├── VersionNotFound
    │   ├── ServiceBusy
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
    │   └── NoQuorum                      too few of the servers that vote answer each other
    ├── OutcomeUnknown                    a command may have been committed or not
    ├── LockLost                          a lock could not be kept, and its body was cancelled
    ├── LockTimeout (TimeoutError)        .owner .fence: another process held the lock
    ├── RolloutFailed                     .phase: an update was rolled back, or is held
    ├── RolloutTimeout (TimeoutError)     a service did not get there in time, and goes on
    ├── JobFailed                         .run .state: a run failed or was cancelled
    ├── JobTimeout (TimeoutError)         a run did not end in time, and goes on
    ├── ExecTimeout (TimeoutError)        .stdout .stderr: a command was stopped for its time
    ├── DrainTimeout (TimeoutError)       .replicas: left on the node; the drain goes on
    ├── MembershipChangeRefused           .code: a change of the servers, nothing was changed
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
    │   └── RaftLogFailed
    ├── CoreError                         the Rust core could not start or do what was asked
    │   └── CoreStopped                   the core ended for good (fail-stop)
    │       ├── RemovedFromCluster        because this server was removed
    │       ├── ServerCopied              because another machine runs as this server
    │       └── Closed                    because this program has closed it
    ├── ForkedProcess                     a handle was used in a forked child
    ├── LoadError                         the load swarm could not run
    └── ApiError                          .status .code .hint: an HTTP API refused a request
        └── Unreachable                   nothing answered at that address

Messages are for people: they name the thing, the place and the way out. Errors can be pickled.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from zlayer_native._public import public

if TYPE_CHECKING:
    from zlayer_native.advice import Advice


class ZLayerError(Exception):
    """Base class of all zlayer-native errors. `advice` has the commands that the core suggests."""

    advice: tuple[Advice, ...] = ()


class ConfigError(ZLayerError, ValueError):
    """A configuration can't be used. `problems` holds a line for each problem."""

    def __init__(self, message: str, *, problems: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.problems = tuple(problems)


class NotSupported(ZLayerError):
    """This version does not support the mode or operation, or a required package is missing."""


class IdentityError(ZLayerError):
    """A CA, key, certificate or identity directory can't be used."""


class FolderInUse(IdentityError):
    """The identity folder is in use by another worker, or by a client that enrols or renews."""


class EnrollmentError(ZLayerError):
    """Enrolment or renewal failed.

    `code` is the gRPC status name; `retryable` says whether to try again.
    """

    def __init__(self, message: str, *, code: str = "UNKNOWN", retryable: bool = False) -> None:
        super().__init__(message)
        self.code = code
        self.retryable = retryable


class ProofRefused(EnrollmentError):
    """A renewal request did not prove possession of the old key."""


class WorkerRemoved(EnrollmentError):
    """The cluster has removed this node; its certificate is not accepted any more."""

    def __init__(self, message: str) -> None:
        super().__init__(message, code="PERMISSION_DENIED")


class IdentityInUse(EnrollmentError):
    """Another process has the session, with this identity or a copy of it."""

    def __init__(self, message: str) -> None:
        super().__init__(message, code="ABORTED")


class Refused(ZLayerError):
    """The control state refused a command; nothing was changed. `code` is stable."""

    #: The key or field that was refused, such as `route.host`; empty if none is named.
    field: str = ""

    def __init__(self, message: str, *, code: str = "refused") -> None:
        super().__init__(message)
        self.code = code


class TokenInvalid(Refused):
    """The token is unknown, expired, revoked or forged."""


class TokenUsedUp(Refused):
    """The token is valid but has no uses left."""


class TokenExists(Refused):
    """A token with this id exists."""


class TokenNotFound(Refused):
    """There is no such token."""


class LabelNotPermitted(Refused):
    """The token does not allow this label."""


class KeyInUse(Refused):
    """The key is bound to another node."""


class KeyUnknown(Refused):
    """The key does not belong to the node."""


class NodeNotFound(Refused):
    """There is no such node, or it was removed."""


class LimitReached(Refused):
    """A limit of the control state was reached."""


class ServerIdTaken(Refused):
    """The id was already assigned to another server; ids are never reused."""


class ServerNotFound(Refused):
    """There is no such server."""


class ServerRemoved(Refused):
    """The server was removed; its id can't be reused."""


class FeatureLevelTooLow(Refused):
    """The command needs a higher feature level than the cluster's active one."""


class FeatureLevelNotSpoken(Refused):
    """A server does not support the feature level that the cluster needs."""


class FeatureLevelHeld(Refused):
    """An operator has put the feature level on hold."""


class RevisionMismatch(Refused):
    """The key's revision is not the expected one. `revision` is the current one, 0 if absent."""

    def __init__(
        self, message: str, *, code: str = "revision_mismatch", revision: int | None = None
    ) -> None:
        super().__init__(message, code=code)
        self.revision = revision


class NotGranted(Refused):
    """This worker or client lacks a required grant; the message names it."""


class BindingEnded(Refused):
    """The lease or lock that a value was to be bound to has ended."""


class LockHeld(Refused):
    """Another process holds the lock: `owner` names it, and `fence` is its fencing token."""

    def __init__(
        self,
        message: str,
        *,
        code: str = "lock_held",
        owner: str = "",
        fence: int | None = None,
    ) -> None:
        super().__init__(message, code=code)
        self.owner = owner
        self.fence = fence


class ServiceNotFound(Refused):
    """There is no such service."""


class VersionNotFound(Refused):
    """The service has no such version, or it is no longer kept."""


class ServiceBusy(Refused):
    """The change kept conflicting with concurrent changes to the service; try again."""


class ProjectNotFound(Refused):
    """There is no such project."""


class ProjectInUse(Refused):
    """The project is not empty; the message says what is in it."""


class NotOwner(Refused):
    """The change would cancel or delete another owner's run; `force=True` allows that."""


class JobNotFound(Refused):
    """There is no such job."""


class ApplicationNotFound(Refused):
    """There is no such application."""


class SecretNotFound(Refused):
    """There is no such secret."""


class SecretInUse(Refused):
    """A service uses the secret; the message names it."""


class VolumeNotFound(Refused):
    """There is no such volume."""


class VolumeInUse(Refused):
    """A replica has the volume, or waits for it."""


class NotAssigned(Refused):
    """A worker asked for private material that none of its replicas is entitled to."""


class ArtifactError(ZLayerError):
    """An artifact could not be stored or fetched.

    `reason` is `missing` (no server has it), `unavailable` (too few servers answer), `refused`,
    `too_large`, `disk` or `corrupt` (the content does not match its hash).
    """

    def __init__(self, message: str, *, reason: str = "unavailable") -> None:
        super().__init__(message)
        self.reason = reason


class InvalidRequest(Refused):
    """A field is out of range."""


class NotLeader(ZLayerError):
    """This server is not the leader. `leader_id` names the leader, if known."""

    def __init__(self, message: str, *, leader_id: int | None = None) -> None:
        super().__init__(message)
        self.leader_id = leader_id


class NoLeader(ZLayerError):
    """There is currently no leader."""


class NoQuorum(NoLeader):
    """There is no leader because too few voters are reachable; the message names the others."""


class OutcomeUnknown(ZLayerError):
    """The command was sent but not acknowledged. Check whether it took effect before retrying."""


class WatchCompacted(ZLayerError):
    """The changes that a watch asked for were compacted; watch from the beginning."""


class LockLost(ZLayerError):
    """A lock was lost; its block was cancelled before another process could acquire it."""


class LockTimeout(ZLayerError, TimeoutError):
    """The wait for a lock timed out. `owner` and `fence` identify the current holder."""

    def __init__(self, message: str, *, owner: str = "", fence: int | None = None) -> None:
        super().__init__(message)
        self.owner = owner
        self.fence = fence


class RolloutFailed(ZLayerError):
    """A rollout failed.

    `phase` is `rolled_back`, or `held` until an operator decides.
    """

    def __init__(self, message: str, *, phase: str = "") -> None:
        super().__init__(message)
        self.phase = phase


class RolloutTimeout(ZLayerError, TimeoutError):
    """A service did not reach its desired state in time; the rollout continues."""


class JobFailed(ZLayerError):
    """The run with the number `run` did not succeed; `state` is `failed` or `cancelled`."""

    def __init__(self, message: str, *, run: int = 0, state: str = "") -> None:
        super().__init__(message)
        self.run = run
        self.state = state


class JobTimeout(ZLayerError, TimeoutError):
    """A run did not end in time; it continues."""


class ExecTimeout(ZLayerError, TimeoutError):
    """A command in a replica did not end in time, and is being stopped.

    Attributes:
        stdout: what it has written to standard output.
        stderr: what it has written to standard error.
    """

    def __init__(self, message: str, *, stdout: bytes = b"", stderr: bytes = b"") -> None:
        super().__init__(message)
        self.stdout, self.stderr = stdout, stderr


class DrainTimeout(ZLayerError, TimeoutError):
    """A node still had `replicas` when the timeout expired; the drain continues."""

    def __init__(self, message: str, *, replicas: int = 0) -> None:
        super().__init__(message)
        self.replicas = replicas


class MembershipChangeRefused(ZLayerError):
    """A change to the set of servers was refused; nothing was changed. `code` is stable."""

    def __init__(self, message: str, *, code: str = "servers_unchanged") -> None:
        super().__init__(message)
        self.code = code


class Overloaded(ZLayerError):
    """A bounded queue is full; try again later."""


class LeaseError(ZLayerError):
    """A lease operation failed."""


class LeaseTableFull(LeaseError):
    """The lease table is at its capacity."""


class StaleLease(LeaseError):
    """The handle's lease ended: it expired or was revoked."""

    def __init__(self, message: str, *, handle: int | None = None) -> None:
        super().__init__(message)
        self.handle = handle


class RaftLogError(ZLayerError):
    """Base class of the errors of a `RaftLog`."""


class RaftLogInUse(RaftLogError):
    """Another `RaftLog` has the folder open, in this process or another."""


class NotARaftLog(RaftLogError):
    """The folder holds a server's log, other files, or a newer format. It was not changed."""


class RaftLogDamaged(RaftLogError):
    """Stored entries are damaged or missing. Nothing was repaired or skipped."""


class RaftLogGap(RaftLogError):
    """An index would leave a gap, is taken, or is not in the log. Nothing was changed."""


class EntryTooLarge(RaftLogError):
    """An entry, or the entries of one call, are over the limit. Nothing was appended."""


class RaftLogFull(RaftLogError):
    """The entries would exceed the log's `bytes_max`. Nothing was appended."""


class RaftLogFailed(RaftLogError):
    """The file system failed. An open log stops for good, and its last change may be stored."""


class CoreError(ZLayerError):
    """The Rust core could not start, or could not do what was asked."""


class CoreStopped(CoreError):
    """The Rust core has stopped permanently and completely. The process should exit."""


class RemovedFromCluster(CoreStopped):
    """The core stopped because this server was permanently removed from its cluster."""


class ServerCopied(CoreStopped):
    """The core stopped, or did not start, because another machine runs as this server."""


class Closed(CoreStopped):
    """The cluster, client, worker or log was closed before or during the call."""

    def __init__(self, message: str = "", *, is_meanwhile: bool = False) -> None:
        """Create the error.

        Args:
            message: replaces the default message.
            is_meanwhile: whether the call was already in progress.
        """
        when = "meanwhile" if is_meanwhile else "before this call"
        super().__init__(message or f"this program has closed the cluster or client {when}")
        self.is_meanwhile = is_meanwhile


class ForkedProcess(ZLayerError):
    """A handle was used in a forked child, where its threads do not exist. Create it there."""


class LoadError(ZLayerError):
    """The load generator could not run."""


class ApiError(ZLayerError):
    """An HTTP API refused a request.

    `status` is the HTTP status, `code` a stable name, `hint` says what to do. With the code
    `revision_mismatch`, `revision` may be the current one.
    """

    #: The key or field that was refused, such as `route.host`; empty if none is named.
    field: str = ""

    def __init__(
        self,
        message: str,
        *,
        status: int = 0,
        code: str = "",
        hint: str = "",
        revision: int | None = None,
    ) -> None:
        super().__init__(message)
        self.revision = revision
        self.status = status
        self.code = code
        self.hint = hint


class Unreachable(ApiError):
    """Nothing answered at the API's address."""


for _class in (*globals().values(),):
    if isinstance(_class, type) and issubclass(_class, ZLayerError):
        public(_class)

# The name of an earlier release. It is not in `compat`: this module imports nothing that uses it.
ServersUnchanged = MembershipChangeRefused

#: What an election, or a server that starts again, answers: later the same may succeed.
PASSING = (NoLeader, OutcomeUnknown, Overloaded)

#: Refusal codes of the core (`zlayer_core::command::Refusal`) and the error of each.
REFUSALS: dict[str, type[Refused]] = {
    "token_invalid": TokenInvalid,
    "token_used_up": TokenUsedUp,
    "token_exists": TokenExists,
    "token_not_found": TokenNotFound,
    "label_not_permitted": LabelNotPermitted,
    "invalid": InvalidRequest,
    "key_in_use": KeyInUse,
    "node_not_found": NodeNotFound,
    "key_unknown": KeyUnknown,
    "server_id_taken": ServerIdTaken,
    "server_not_found": ServerNotFound,
    "server_removed": ServerRemoved,
    "revision_mismatch": RevisionMismatch,
    "not_granted": NotGranted,
    "binding_ended": BindingEnded,
    "lock_held": LockHeld,
    "feature_level_too_low": FeatureLevelTooLow,
    "feature_level_not_spoken": FeatureLevelNotSpoken,
    "feature_level_held": FeatureLevelHeld,
    "project_not_found": ProjectNotFound,
    "project_in_use": ProjectInUse,
    "not_owner": NotOwner,
    "service_not_found": ServiceNotFound,
    "application_not_found": ApplicationNotFound,
    "job_not_found": JobNotFound,
    "version_not_found": VersionNotFound,
    "service_busy": ServiceBusy,
    "volume_not_found": VolumeNotFound,
    "volume_in_use": VolumeInUse,
    "secret_not_found": SecretNotFound,
    "secret_in_use": SecretInUse,
    "not_assigned": NotAssigned,
    "limit_reached": LimitReached,
}

#: Why a change of the servers is refused (`zlayer_raft::MembershipError`).
MEMBERSHIP_CODES = frozenset(
    {
        "alone",
        "already_formed",
        "already_member",
        "change_in_progress",
        "feature_level_not_spoken",
        "last_voter",
        "no_learner",
        "no_server_id",
        "no_voter",
        "not_member",
        "server_behind",
        "server_elsewhere",
        "server_refuses",
        "server_retired",
        "server_unreachable",
        "too_few_answer",
        "too_many_servers",
    }
)

"""Errors for commands that the control state refused, and the class of each refusal code."""

from zlayer_native.errors.base import ZLayerError
from zlayer_native.errors.cluster import LockLost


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
    """The request would exceed a limit on what the servers store; the message says which."""


class StoreFull(LimitReached):
    """The store of values has no room for a write. Keys can still be deleted, and expire."""

    field = "values"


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


class InvalidTtl(Refused, ValueError):
    """The `ttl` of a key is not a duration from 1 ms to 100 years."""


class NotACounter(Refused):
    """The value that was to be incremented is not a decimal integer of 64 bits."""


class CounterOverflow(Refused):
    """The counter would leave the range of a signed 64-bit integer."""


class NotGranted(Refused):
    """This worker or client lacks a required grant; the message names it."""


class BindingEnded(Refused):
    """The lease or lock in `bound` has ended, or an outage has cost the key its bound value."""


class LockNotHeld(Refused, LockLost):
    """A lock or term that a write depends on has ended, or was never acquired; nothing was written.

    `fence` is the fencing token that the write came with, or None if the lock had none.
    """

    def __init__(
        self, message: str, *, code: str = "lock_not_held", fence: int | None = None
    ) -> None:
        super().__init__(message, code=code)
        self.fence = fence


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


class Superseded(Refused):
    """The apply would overwrite a change that was submitted after it, so nothing was changed."""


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
    """A replica uses the volume, or is waiting for it."""


class NotAssigned(Refused):
    """A worker requested a secret or identity that none of its replicas is entitled to."""


class InvalidRequest(Refused):
    """A field is out of range."""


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
    "invalid_ttl": InvalidTtl,
    "not_a_counter": NotACounter,
    "counter_overflow": CounterOverflow,
    "not_granted": NotGranted,
    "binding_ended": BindingEnded,
    "lock_not_held": LockNotHeld,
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
    "superseded": Superseded,
    "volume_not_found": VolumeNotFound,
    "volume_in_use": VolumeInUse,
    "secret_not_found": SecretNotFound,
    "secret_in_use": SecretInUse,
    "not_assigned": NotAssigned,
    "limit_reached": LimitReached,
}

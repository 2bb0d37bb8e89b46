"""Locks and values.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict


class HeldLock(TypedDict):
    """
    Identifies one acquisition of a lock: the lock's name, and the fencing token with which
    the lock was or will be granted.
    """

    name: str
    """Name of the lock."""
    fence: int
    """Fencing token of the acquisition: a number that rises with each new holder of the lock."""


class Condition(TypedDict):
    """A revision that a key must have for a transaction."""

    key: str
    """The key."""
    revision: int
    """The revision that the key must have; 0 if the key must not exist."""


class LockEnd(TypedDict):
    """The result of holding a lock."""

    lost: str | None
    """Why it was lost; None if it was released or never held."""


Claim: TypeAlias = Literal["held", "waiting", "gone"]
"""The state of a request for a lock, as one server knows it."""


class BindingNode(TypedDict):
    """The lease of the node with this id."""

    node: int


class ValueUpdateIncrementFields(TypedDict):
    key: str
    """The key."""
    by: int
    """The amount; may be negative."""
    ttl_ms: NotRequired[int | None]
    """TTL if this write creates the key, milliseconds."""


class ValueUpdateExpireFields(TypedDict):
    key: str
    """The key."""
    if_revision: NotRequired[int | None]
    """Only if the key has this revision."""
    ttl_ms: NotRequired[int | None]
    """The TTL in milliseconds; none: the key no longer expires."""


class ValueUpdateEnqueueFields(TypedDict):
    queue: str
    """Name of the queue, and a slash."""
    value: str
    """The item."""


class ValueUpdateCompleteFields(TypedDict):
    queue: str
    """Name of the queue, and a slash."""
    fence: int
    """Fencing token of the claim."""


class ValueUpdatePutBackFields(TypedDict):
    queue: str
    """Name of the queue, and a slash."""
    id: int
    """Id of the item."""


class ValueReadGetFields(TypedDict):
    keys: list[str]
    """The keys."""


class ValueReadListFields(TypedDict):
    prefix: str
    """Only keys with this prefix."""
    after: NotRequired[str]
    """Only keys after this one."""
    limit: NotRequired[int | None]
    """Only the first keys up to this number."""


class ValueReadCountFields(TypedDict):
    prefix: str
    """The prefix."""


class ValueReadTimeFields(TypedDict):
    pass


class LockModeSharedFields(TypedDict):
    pass


class LockModeSemaphoreFields(TypedDict):
    permits: int
    """Maximum number of holders, including this one."""


class LockModeClaimFields(TypedDict):
    attempts: int
    """Number of attempts after which the item is set aside."""


class BindingLockFields(TypedDict):
    name: str
    """Name of the lock."""
    fence: int
    """Fencing token of the holder, which identifies this acquisition of the lock."""


class LockTurn(TypedDict):
    """The result of waiting for a lock."""

    claim: Claim


class ValueUpdateIncrement(TypedDict):
    """Adds to a counter. A missing key counts as 0."""

    increment: ValueUpdateIncrementFields


class ValueUpdateExpire(TypedDict):
    """Gives a key a new TTL and a new revision, if the key exists."""

    expire: ValueUpdateExpireFields


class ValueUpdateEnqueue(TypedDict):
    """Adds an item to a work queue. The revision of this write is the item's id."""

    enqueue: ValueUpdateEnqueueFields


class ValueUpdateComplete(TypedDict):
    """Deletes a claimed item of a work queue, and ends its claim."""

    complete: ValueUpdateCompleteFields


class ValueUpdatePutBack(TypedDict):
    """Delivers an item of a work queue again, if the item is set aside."""

    put_back: ValueUpdatePutBackFields


class ValueReadGet(TypedDict):
    """The values of those of these keys that exist."""

    get: ValueReadGetFields


class ValueReadList(TypedDict):
    """The values in a range of keys."""

    list: ValueReadListFields


class ValueReadCount(TypedDict):
    """The number of keys with a prefix."""

    count: ValueReadCountFields


class ValueReadTime(TypedDict):
    """The cluster's time, Unix milliseconds."""

    time: ValueReadTimeFields


class LockModeShared(TypedDict):
    """Holds the lock together with any number of others."""

    shared: LockModeSharedFields


class LockModeSemaphore(TypedDict):
    """Holds the lock together with a limited number of others."""

    semaphore: LockModeSemaphoreFields


class LockModeClaim(TypedDict):
    """Holds one item of a work queue."""

    claim: LockModeClaimFields


class BindingLock(TypedDict):
    """A lock that is held."""

    lock: BindingLockFields


ValueRead: TypeAlias = ValueReadGet | ValueReadList | ValueReadCount | ValueReadTime
"""A read of values at one revision. JSON form: `{"count": {"prefix": …}}`."""


LockMode: TypeAlias = LockModeShared | LockModeSemaphore | LockModeClaim
"""How a request shares a lock with others. A request without a mode is exclusive."""


Binding: TypeAlias = BindingNode | BindingLock
"""
The lease or lock that a value is bound to. The log entry that ends it also deletes the
value.
"""


class ValueDocument(TypedDict):
    """A key and its value."""

    key: str
    value: str
    """The value in Base64."""
    revision: int
    created_revision: int
    changed_ms: int
    """Time of the last write, in Unix milliseconds."""
    binding: NotRequired[Binding]
    """The lock or node whose end deletes the value. Absent for a value that is not bound."""
    expires_ms: NotRequired[int]
    """When the key expires, in Unix milliseconds. Absent for a key without a TTL."""


class LockRequest(TypedDict):
    """A lock to acquire. As JSON."""

    name: str
    """Name of the lock."""
    holder: str
    """Id of this holding: 32 lower-case hex digits, random."""
    owner: NotRequired[str]
    """Owner, as shown to operators."""
    ttl_ms: int
    """TTL: time without a renewal after which the lock is free again, milliseconds."""
    wait_ms: NotRequired[int | None]
    """How long to wait while another holder has the lock, milliseconds; `None`: for ever."""
    timeout_ms: NotRequired[int | None]
    """How long each request to the servers may take, milliseconds; `None`: the default."""
    mode: NotRequired[LockMode | None]
    """How the holder shares the lock; `None`: not at all."""


class Write(TypedDict):
    """One change of a transaction."""

    key: str
    """The key."""
    value: NotRequired[str | None]
    """The value; none deletes the key."""
    binding: NotRequired[Binding | None]
    """The lease or lock whose end deletes the value."""


class ValueChange(TypedDict):
    """A change of a key."""

    key: str
    revision: int
    value: ValueDocument | None
    """None: the key was deleted."""


class ValueUpdateTransactFields(TypedDict):
    conditions: list[Condition]
    """Revisions that keys must have."""
    writes: list[Write]
    """The writes; at most one for each key."""
    ttls_ms: dict[str, int]
    """TTLs of the written keys that expire, milliseconds."""


class ValueUpdates(TypedDict):
    """A part of a watch of values."""

    changes: list[ValueChange]
    """In order."""
    revision: int
    """Revision up to which the watch is complete with these changes."""
    reset: bool
    """Discard the previous state: these changes list all existing values."""
    more: bool
    """The next part continues this one."""
    mark: int
    """Checksum of the watched values at `revision`; 0 with `more`."""


class ValueUpdateTransact(TypedDict):
    """Writes several keys atomically, if all conditions hold."""

    transact: ValueUpdateTransactFields


ValueUpdate: TypeAlias = (
    ValueUpdateTransact
    | ValueUpdateIncrement
    | ValueUpdateExpire
    | ValueUpdateEnqueue
    | ValueUpdateComplete
    | ValueUpdatePutBack
)
"""A write of values. JSON form: `{"increment": {"key": …}}`."""

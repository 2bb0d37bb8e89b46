"""Locks and values.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict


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


class BindingLockFields(TypedDict):
    name: str
    """Name of the lock."""
    fence: int
    """Fencing token of the holder, which identifies this acquisition of the lock."""


class LockTurn(TypedDict):
    """The result of waiting for a lock."""

    claim: Claim


class BindingLock(TypedDict):
    """A lock that is held."""

    lock: BindingLockFields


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

"""Writes and values as they cross the bridge. Mirrors `rust/zlayer-py/src/values.rs`.

They are tuples and not JSON, so that their contents stay `bytes`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, TypeAlias

#: Key, value, revision, and the revision that created the key.
StoredValue: TypeAlias = tuple[str, bytes, int, int]
#: Key, new value or None for a deletion, and the revision of the change.
ChangedValue: TypeAlias = tuple[str, bytes | None, int]
#: Key, value or None to delete it, and a `Binding` as JSON or None.
KeyWrite: TypeAlias = tuple[str, bytes | None, str | None]
#: A key, and the revision that it must have; 0 means that it must not exist.
KeyCondition: TypeAlias = tuple[str, int]
#: The name of a lock, and the fence with which it must be held.
LockCondition: TypeAlias = tuple[str, int]
#: The writes of a transaction, and its conditions.
Transaction: TypeAlias = tuple[Sequence[KeyWrite], Sequence[KeyCondition]]
#: A put (key, value, and the revision that the key must have, or None); or a transaction or a
#: prefix to delete, with the lock that it requires.
ValueWrite: TypeAlias = (
    tuple[str, bytes, int | None] | tuple[Transaction | str, LockCondition | None]
)
#: All values with a prefix in the order of their keys, and the revision at which they were read.
StoredSnapshot: TypeAlias = tuple[Sequence[StoredValue], int]


class WatchPart(NamedTuple):
    """One batch of changes from a watch of values."""

    changes: list[ChangedValue]
    #: Revision up to which the watcher has all changes, including these.
    revision: int
    #: Discard the earlier state: these are all current values.
    reset: bool = False
    #: The next batch continues this one.
    more: bool = False
    #: The connection was re-established, so this does not continue the previous batch.
    reopened: bool = False

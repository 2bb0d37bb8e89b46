"""Writes and values as they cross the bridge. Mirrors `values.rs` and `key_value.rs` in zlayer-py.

They are not JSON, so that their contents stay `bytes`.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

from zlayer_native._public import public
from zlayer_native.model.generated.coordination import ValueDocument


# The core creates instances without `__init__`, and sets these four fields by name.
@public
@dataclass(frozen=True)
class KeyValue:
    """A key with its value.

    Attributes:
        key: 1..256 bytes of printable ASCII.
        value: at most 64 KiB.
        revision: cluster-wide revision of the key's last write; what `if_revision` compares with.
        created_revision: revision of the write that created the key.
    """

    key: str
    value: bytes
    revision: int
    created_revision: int

    @classmethod
    def of(cls, record: ValueDocument) -> KeyValue:
        """Create an instance from a value in the HTTP API's format."""
        value = base64.b64decode(record["value"])
        return cls(record["key"], value, record["revision"], record["created_revision"])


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
StoredSnapshot: TypeAlias = tuple[list[KeyValue], int]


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

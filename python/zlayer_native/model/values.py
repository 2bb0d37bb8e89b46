"""Writes and values as they cross the bridge. Mirrors `values.rs` and `key_value.rs` in zlayer-py.

They are not JSON, so that their contents stay `bytes`.
"""

import base64
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from zlayer_native._public import public
from zlayer_native.model.generated.coordination import ValueDocument

#: What servers before 0.7.0 lack, for error messages.
NEW_READS = "`get_many`, `count`, `now`, and `items` with `limit` or `after`"
NEW_WRITES = "`ttl`, `expire` and `increment`"


# The core creates instances without `__init__`, and sets these fields by name.
@public
@dataclass(frozen=True)
class KeyValue:
    """A key with its value.

    Attributes:
        key: text without control characters; 1 to 256 bytes in UTF-8.
        value: at most 512 KiB.
        revision: cluster-wide revision of the key's last write; what `if_revision` compares with.
        created_revision: revision of the write that created the key.
        expires_at: when the key expires, in Unix seconds of the cluster's time; None for never.
    """

    key: str
    value: bytes
    revision: int
    created_revision: int
    expires_at: float | None = None

    @classmethod
    def of(cls, record: ValueDocument) -> KeyValue:
        """Create an instance from a value in the HTTP API's format."""
        value = base64.b64decode(record["value"])
        expires_at = unix_seconds(record.get("expires_ms"))
        return cls(record["key"], value, record["revision"], record["created_revision"], expires_at)


def unix_seconds(unix_ms: int | None) -> float | None:
    """Convert a time of the HTTP API to that of the library."""
    return None if unix_ms is None else unix_ms / 1000


#: Key, new value or None for a deletion, and the revision of the change.
ChangedValue = tuple[str, bytes | None, int]
#: Key, value or None to delete it, and a `Binding` as JSON or None.
type KeyWrite = tuple[str, bytes | None, str | None]
#: A key, and the revision that it must have; 0 means that it must not exist.
type KeyCondition = tuple[str, int]
#: The name of a lock, and the fence with which it must be held.
LockCondition = tuple[str, int]
#: The writes of a transaction, its conditions, and the TTLs of its keys in milliseconds.
type Transaction = tuple[Sequence[KeyWrite], Sequence[KeyCondition], Sequence[tuple[str, int]]]
#: A put (key, value, and the revision that the key must have, or None); or a transaction, a prefix
#: to delete or a `ValueUpdate` as JSON, with the locks that it requires, the innermost first.
type ValueWrite = (
    tuple[str, bytes, int | None] | tuple[Transaction | str | bytes, Sequence[LockCondition]]
)
#: The result of a write that involves expiry or a counter: its revision, or 0 if there was no key
#: to write; the counter's value; and when the key expires, in Unix seconds.
type Updated = tuple[int, int, float | None]
#: All values with a prefix in the order of their keys, and the revision at which they were read.
type StoredSnapshot = tuple[list[KeyValue], int]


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

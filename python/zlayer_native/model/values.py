"""Writes and values as they cross the bridge. Twin of `rust/zlayer-py/src/values.rs`.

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
#: A key, and the revision that it must have; 0: there is no such key.
KeyCondition: TypeAlias = tuple[str, int]
#: A put (key, value, and the revision that the key must have, or None), or a transaction.
ValueWrite: TypeAlias = (
    tuple[str, bytes, int | None] | tuple[Sequence[KeyWrite], Sequence[KeyCondition]]
)


class WatchPart(NamedTuple):
    """A part of a watch of values."""

    changes: list[ChangedValue]
    #: Revision up to which all changes are known with these.
    revision: int
    #: What was known before is of no use: these are all values that there are.
    reset: bool = False
    #: The next part goes on with this one.
    more: bool = False
    #: The connection had ended: this does not go on with the part before.
    reopened: bool = False

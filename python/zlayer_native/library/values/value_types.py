"""What reads and watches of values return."""

from dataclasses import dataclass

from zlayer_native._public import public
from zlayer_native.model.values import KeyValue


@public
@dataclass(frozen=True)
class ValueChange:
    """A change of a key.

    Attributes:
        key: the key.
        value: its new value; None if the key was deleted.
        revision: revision of the change. The changes of a transaction share one, and the values
            that a watch begins with come in the order of their keys. So resume a watch from a
            `ChangeBatch.revision`, and not from this one.
    """

    key: str
    value: bytes | None
    revision: int


@public
@dataclass(frozen=True)
class ValueSnapshot:
    """All values of a prefix, as they were at one revision.

    Attributes:
        items: the values, in the order of their keys.
        revision: revision of the cluster at that time; a watch `after` it gets every later change.
    """

    items: list[KeyValue]
    revision: int


@public
@dataclass(frozen=True)
class ChangeBatch:
    """Changes that consist of whole transactions.

    Attributes:
        changes: the changes, oldest first; empty if the batch only reports a later revision.
        revision: revision up to which the reader now has all changes; resume a watch `after` it.
        is_listing: `changes` are all current values, in the order of their keys, and replace
            whatever the reader had.
    """

    changes: list[ValueChange]
    revision: int
    is_listing: bool


@public
class CounterValue(int):
    """The new value of a counter, which `increment` returns: an `int` with two attributes.

    Attributes:
        revision: revision of the increment.
        expires_at: when the counter expires, in Unix seconds of the cluster's time; None if it does
            not.
    """

    revision: int
    expires_at: float | None

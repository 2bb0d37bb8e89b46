"""The stored format of an object. It is users' data: every later release must read it.

    NAME/.object/log/CALLER.NUMBER   a batch: `BatchHeader`, then for each of its calls a
                                     `CallHeader` and a line for each argument
    NAME/.object/log/head            `Head`: the format's version, and the current snapshot
    NAME/.object/draft               id of the caller that is writing a snapshot
    NAME/.object/part/REVISION.INDEX a snapshot, cut into parts: `SnapshotHeader`, then the state

Every line is JSON. A snapshot holds the object as it was at the revision of its draft.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from pydantic import BaseModel

from zlayer_native.errors import InvalidRequest

FORMAT = 1
#: Maximum length of an object's name, which leaves room for the rest of each key.
NAME_BYTES_MAX = 200
#: The size of a snapshot's parts: the limit of one value.
PART_BYTES = 64 * 1024
#: Maximum size of a call, and of all calls of a batch. A value then has 64 bytes left for the
#: `BatchHeader`.
CALLS_BYTES_MAX = 65_472


class Keys:
    """The keys of one object.

    Raises:
        InvalidRequest: the name can't be used.
    """

    def __init__(self, name: str) -> None:
        if not isinstance(name, str) or not re.fullmatch(f"[!-~]{{1,{NAME_BYTES_MAX}}}", name):
            raise InvalidRequest(
                f"an object's name must be 1 to {NAME_BYTES_MAX} bytes of printable ASCII without"
                f" spaces, not {name!r}",
                code="invalid",
            )
        self.name = name
        self.prefix = f"{name}/.object/"
        self.log = f"{self.prefix}log/"
        self.head = f"{self.log}head"
        self.draft = f"{self.prefix}draft"
        self.parts = f"{self.prefix}part/"

    def batch(self, caller: str, number: int) -> str:
        """Return the key of a batch."""
        return f"{self.log}{caller}.{number}"

    def is_batch(self, key: str) -> bool:
        """Whether a key is that of a batch."""
        return key.startswith(self.log) and key != self.head

    def caller_and_number(self, key: str) -> tuple[str, int]:
        """Split the key of a batch."""
        caller, _, number = key[len(self.log) :].partition(".")
        return caller, int(number)

    def part(self, revision: int, index: int | str = "") -> str:
        """Return the key of a snapshot's part; without `index`, the prefix of all its parts."""
        return f"{self.parts}{revision}.{index}"


class BatchHeader(BaseModel):
    """The first line of a batch: the calls that one copy has made at the same moment."""

    #: Revision of the caller's copy when the batch got its number.
    after: int
    #: Lowest number for which the caller was still waiting.
    floor: int


class CallHeader(BaseModel):
    """The first line of a call."""

    name: str
    #: Names of the arguments on the following lines.
    arguments: tuple[str, ...]
    #: See `Codec.encode`.
    unused_fields: tuple[str, ...]


class Head(BaseModel):
    """Names the current snapshot. It is also an entry of the log, which makes callers expire."""

    format: int
    revision: int
    parts: int
    #: When the log reaches this head, the callers with no command after this revision expire.
    expire_until: int


@dataclass(slots=True)
class Raised:
    """A command's exception."""

    module: str
    qualname: str
    #: JSON of its `args` and its attributes.
    data: str


@dataclass(slots=True)
class Caller:
    """What an object remembers of one open copy that has called commands."""

    #: Revision of the last batch of this caller that was applied.
    revision: int
    #: It no longer waits for lower numbers, so those are ignored.
    floor: int
    #: Each applied batch from `floor` on, with each call's exception or the JSON of its result.
    outcomes: dict[int, list[str | Raised]] = field(default_factory=dict)


class SnapshotHeader(BaseModel):
    """The first line of a snapshot."""

    callers: dict[str, Caller]
    expired_until: int
    unused_fields: tuple[str, ...]

"""The stored format of an object, version 2. It is users' data: every later release must read it.

    NAME/.object/log/head     `Head`, as JSON. Every commit is conditional on this key's revision
    NAME/.object/part/ID      a part of a text that does not fit into the head; it never changes
    NAME/.object/room/ID      zeros that reserve room in the store; see `planning.py`
    NAME/.object/turn/CALLER  a caller that waits for its turn; see `turns.py`

`state/pieces.py` describes texts and splits. In an *index*, a text is the ids of its parts with
spaces between them, a split is an object with the fields of `Split`, and an item is a pair.
"""

import re
import secrets
import zlib
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Literal, NamedTuple

from pydantic import BaseModel
from pydantic_core import from_json, to_json

from zlayer_native.errors import InvalidRequest
from zlayer_native.library.replicated.state.pieces import (
    TEXT_BYTES_MAX,
    Item,
    Piece,
    Split,
    Unstored,
)
from zlayer_native.library.values.value_types import ValueChange
from zlayer_native.model.scalars.keys import is_key_text

FORMAT = 2
#: Maximum length of an object's name, which leaves room for the rest of each key.
NAME_BYTES_MAX = 200
#: Callers whose last commit an object remembers.
CALLERS_MAX = 256
#: Maximum size of a part, and of the state or index in a head.
PART_BYTES_MAX = TEXT_BYTES_MAX * 3 // 2

_COMMA = re.compile(b",")


class Keys:
    """The keys of one object.

    Raises:
        InvalidRequest: the name can't be used.
    """

    def __init__(self, name: str) -> None:
        if not isinstance(name, str) or not (name and is_key_text(name, NAME_BYTES_MAX)):
            raise InvalidRequest(
                f"an object's name must be 1 to {NAME_BYTES_MAX} bytes of UTF-8 without control"
                f" characters, not {name!r}",
                code="invalid",
            )
        self.name = name
        self.prefix = f"{name}/.object/"
        self.log = f"{self.prefix}log/"
        self.head = f"{self.log}head"
        self.parts = f"{self.prefix}part/"
        self.room = f"{self.prefix}room/"
        self.turns = f"{self.prefix}turn/"
        #: A process of 0.6.0 writes the head only while this key of format 1 is unchanged.
        self.draft = f"{self.prefix}draft"


class Head(BaseModel):
    """The record of commits, and the state or where to find it.

    It has at most one of the last four fields. Without any, the object has its initial state.
    """

    format: Literal[2]
    #: The number of the newest commit.
    commit: int = 0
    #: The number of each recent caller's last commit, oldest first.
    callers: dict[str, int] = {}
    #: Commits up to this number may be those of callers that are forgotten.
    forgotten: int = 0
    #: The text of a small state. It is stored as the list `state`, with an item on each line.
    text: bytes | None = None
    #: The index of a large state.
    index: Any = None
    #: The ids of the parts of a long index.
    index_parts: str | None = None
    #: The state is still in format 1: see `format_1.Snapshot`.
    converting: list[int] | None = None

    def next(self, caller: str, *, callers_max: int) -> Head:
        """Return the record after a commit of `caller`, without a state."""
        callers = self.callers.copy()
        callers.pop(caller, None)
        callers[caller] = self.commit + 1
        forgotten = self.forgotten
        for oldest in list(islice(callers, max(len(callers) - callers_max, 0))):
            forgotten = callers.pop(oldest)
        return Head(format=2, commit=self.commit + 1, callers=callers, forgotten=forgotten)

    def has_commit(self, caller: str, number: int) -> bool | None:
        """Whether a caller's newest attempt to commit has succeeded; None if that is forgotten."""
        if caller in self.callers or self.forgotten < number:
            return self.callers.get(caller) == number
        return None

    def dump(self) -> bytes:
        """Return the value of the key."""
        fields = self.model_dump_json(exclude_defaults=True, exclude={"text"}).encode()
        if self.text is None:
            return fields
        return b'%s,"state":[\n%s\n]}' % (fields[:-1], self.text.replace(b"\n", b",\n", 1))

    @staticmethod
    def read_fields(value: bytes) -> Any:
        """Parse the value of the key, but not the state in it; raises `ValueError`."""
        start, *lines = value.split(b"\n")
        if not lines:
            return from_json(start)
        unused_fields, state, _ = lines
        return from_json(start + b"]}") | {"text": b"%s\n%s" % (unused_fields[:-1], state)}


@dataclass
class Version:
    """An object as it is stored at one moment."""

    #: The revision of the head; 0 if the object does not exist.
    revision: int
    head: Head
    piece: Piece | Unstored
    #: The values of the other keys that hold the state.
    parts: dict[str, bytes] = field(default_factory=dict)
    #: The parts of each text that has several.
    cuts: dict[bytes, list[bytes]] = field(default_factory=dict)
    #: Whether processes of 0.6.0 can still add calls. `head` is then the one that stops them.
    is_format_1: bool = False


class Encoded(NamedTuple):
    """The values that hold a state, both new ones and those that are stored already."""

    head: bytes
    parts: dict[str, bytes]


def decode(keys: Keys, stored: Mapping[str, ValueChange], head: Head, initial: Unstored) -> Version:
    """Read the state that a head names.

    Raises:
        ValueError: a part is missing or damaged.
    """
    version = Version(stored[keys.head].revision, head, initial)

    def read_text(ids: str) -> bytes:
        parts = [read_part(stored, keys.parts + part_id, version) for part_id in ids.split()]
        text = b"".join(parts)
        if len(parts) > 1:
            version.cuts[text] = parts
        return text

    def read_piece(entry: Any) -> Piece:
        if isinstance(entry, str):
            return read_text(entry)
        children = (
            read_text(child) if isinstance(child, str) else Item(child[0], read_piece(child[1]))
            for child in entry["children"]
        )
        return Split(entry["kind"], tuple(children), tuple(entry["unused_fields"]))

    if head.text is not None:
        version.piece = head.text
    elif head.index is not None:
        version.piece = read_piece(head.index)
    elif head.index_parts is not None:
        version.piece = read_piece(from_json(read_text(head.index_parts)))
    return version


def read_part(stored: Mapping[str, ValueChange], key: str, version: Version) -> bytes:
    """Return the value of a key, and add it to the parts of `version`; raises as `decode`."""
    if key not in stored:
        raise ValueError(f"{key} is missing")
    version.parts[key] = value = stored[key].value or b""
    return value


def encode(keys: Keys, piece: Piece, head: Head, base: Version) -> Encoded:
    """Put a state into `head` or into parts. Parts of `base` with the right content are reused."""
    if isinstance(piece, bytes) and len(piece) <= PART_BYTES_MAX:
        head.text = piece
        return Encoded(head.dump(), {})

    # Equal parts get a key each. Otherwise deleting an item could take more room than it frees.
    reusable = defaultdict(list)
    if base.head.converting is None:
        for key, part in reversed(base.parts.items()):
            reusable[part].append(key)
    parts = {}

    def write_text(text: bytes) -> str:
        ids = []
        for part in base.cuts.get(text) or _cut(text):
            key = reusable[part].pop() if reusable[part] else keys.parts + new_id()
            parts[key] = part
            ids.append(key.removeprefix(keys.parts))
        return " ".join(ids)

    def write_piece(piece: Piece) -> Any:
        if isinstance(piece, bytes):
            return write_text(piece)
        children = [
            write_text(child)
            if isinstance(child, bytes)
            else (child.name, write_piece(child.piece))
            for child in piece.children
        ]
        return piece._asdict() | {"children": children}

    index = write_piece(piece)
    if len(dumped := to_json(index)) <= PART_BYTES_MAX:
        head.index = index
    else:
        head.index_parts = write_text(dumped)
    return Encoded(head.dump(), parts)


def new_id() -> str:
    """Return an id for a caller or a key."""
    return secrets.token_urlsafe(9)


def _cut(text: bytes) -> Iterator[bytes]:
    """Cut a text at places that depend on its content, so that an edit moves few of the cuts."""
    start = 0
    while (stop := start + PART_BYTES_MAX) < len(text):
        commas = (match.start() for match in _COMMA.finditer(text, stop - TEXT_BYTES_MAX, stop))
        stop = min(commas, key=lambda comma: zlib.crc32(text[comma : comma + 64]), default=stop)
        yield text[start:stop]
        start = stop
    yield text[start:]

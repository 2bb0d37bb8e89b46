"""The stored form of a state: one JSON document, which is split if it is large.

A small value is one *text*. A large model is split into its fields, and a large list or dictionary
into *runs*: texts with some consecutive items each. An item that is large itself stands alone, and
may be split in turn.

A text has two lines: the names of its unused fields (see `Codec.encode`), and the value.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple

from pydantic_core import from_json, to_json

from zlayer_native.model.limits import VALUE_BYTES_MAX

#: A longer text is split. Each change encodes, checks and writes at least one whole text.
TEXT_BYTES_MAX = min(32 * 1024, VALUE_BYTES_MAX // 2)

Kind = Literal["model", "dict", "list"]


class Item(NamedTuple):
    """A field of a split model, or a large item of a split list or dictionary."""

    #: The field's name, or the item's key as JSON has it; empty in a list.
    name: str
    piece: Piece


class Split(NamedTuple):
    """A large value, as its runs and items in their order."""

    kind: Kind
    children: tuple[bytes | Item, ...]
    #: The fields of a model that have their defaults.
    unused_fields: tuple[str, ...] = ()


Piece = bytes | Split


@dataclass(frozen=True, eq=False)
class Unstored:
    """Stands for the piece of a value that has never been stored, such as a default."""

    value: Any


def make_text(json: bytes, unused_fields: Iterable[str] = ()) -> bytes:
    """Return the text of one line of JSON."""
    return to_json(sorted(unused_fields)) + b"\n" + json


def read_text(text: bytes) -> tuple[bytes, list[str]]:
    """Return a text's JSON and its unused fields."""
    unused_fields, _, json = text.partition(b"\n")
    return json, from_json(unused_fields)


def joined_json(piece: Piece) -> bytes:
    """Return the JSON that the value would have if it were not split."""
    if isinstance(piece, bytes):
        return read_text(piece)[0]
    members = []
    for child in piece.children:
        if isinstance(child, bytes):
            members.append(joined_json(child)[1:-1])
        else:
            members.append(_label(piece, child) + joined_json(child.piece))
    return (b"[%s]" if piece.kind == "list" else b"{%s}") % b",".join(members)


def json_size(piece: Piece) -> int:
    """Return the length of `joined_json`, without building it."""
    if isinstance(piece, bytes):
        return len(piece) - piece.index(b"\n") - 1
    size = len(b"[]") + max(len(piece.children) - 1, 0)
    for child in piece.children:
        if isinstance(child, bytes):
            size += json_size(child) - len(b"[]")
        else:
            size += len(_label(piece, child)) + json_size(child.piece)
    return size


def runs_and_splits(piece: Piece | Unstored) -> Iterator[Piece]:
    """Yield the splits in a piece, and their runs."""
    if isinstance(piece, Split):
        yield piece
        for child in piece.children:
            if isinstance(child, bytes):
                yield child
            else:
                yield from runs_and_splits(child.piece)


def _label(split: Split, item: Item) -> bytes:
    return b"" if split.kind == "list" else to_json(item.name) + b":"

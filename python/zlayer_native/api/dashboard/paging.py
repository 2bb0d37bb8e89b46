"""Pages of lists that can be sorted: by offset, with a total, and of bounded size."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Annotated, Literal, TypedDict, TypeVar

from pydantic import Field
from pydantic_core import to_json

from zlayer_native._bridge.documents import Document
from zlayer_native.api import fields, parsing
from zlayer_native.api.answers import Json

#: Items of one page: default and most.
LIMIT_DEFAULT, LIMIT_MAX = 50, 200

#: Bytes of the items of one page. Chosen: with its other fields an answer stays below 256 KiB.
_ITEMS_BYTES_MAX = 192 << 10

_DIGITS = re.compile(r"[0-9]+")

T = TypeVar("T")

Search = Annotated[str, Field(max_length=200), fields.Expected("at most 200 characters")]


class Window(parsing.Parameters):
    """Which part of a list."""

    #: Number of items to skip.
    offset: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0
    #: Maximum number of items per page; a page has fewer if the items are large.
    limit: Annotated[int, fields.Whole(1, LIMIT_MAX)] = LIMIT_DEFAULT

    def of(self, items: Sequence[T]) -> Sequence[T]:
        """Return this part of a list."""
        return items[self.offset : self.offset + self.limit]

    def position(self, shown: int, total: int) -> Position:
        """Describe a page of `shown` items in a list of `total`."""
        end = self.offset + shown
        return {"total": total, "next_offset": end if end < total else None}


class Listing(Window):
    """Which part of a list that can be searched and sorted."""

    #: Only items whose name contains this text (case-insensitive).
    q: Search = ""
    #: Sort direction.
    order: Annotated[Literal["asc", "desc"], fields.Expected("asc or desc")] = "asc"

    def of(self, items: Sequence[T]) -> Sequence[T]:
        """Return this part of a list that is in ascending order."""
        if self.order == "asc":
            return super().of(items)
        end = max(len(items) - self.offset, 0)
        return items[max(end - self.limit, 0) : end][::-1]


class Position(TypedDict):
    """Where a page stands in its list."""

    #: Number of items that match all filters.
    total: int
    #: Offset of the next page; null on the last page.
    next_offset: int | None


def fitting(items: Iterable[T]) -> list[T]:
    """Return as many of the first items as fit in an answer, and at least one."""
    found: list[T] = []
    room = _ITEMS_BYTES_MAX
    for item in items:
        room -= len(to_json(item)) + 1
        if room < 0 and found:
            break
        found.append(item)
    return found


def encoded(content: T) -> Document[T]:
    """Write a document; several times as fast as `json.dumps`."""
    return Document(to_json(content))


def answer(content: T) -> Json[T]:
    """Answer with a document."""
    return Json(encoded(content))


def natural(name: str) -> str:
    """Return a sort key that puts `w2` before `w10`."""
    return _DIGITS.sub(lambda digits: digits[0].zfill(20), name.lower())

"""Offset-based pagination of sortable lists, with a limit on the response size."""

from collections.abc import Iterable, Sequence
from typing import Annotated, TypedDict

from pydantic import Field
from pydantic_core import to_json

from zlayer_native.api.messages import fields, parsing

#: Default and maximum page size.
LIMIT_DEFAULT, LIMIT_MAX = 50, 200

#: Maximum size of the items of one page, so that the whole response stays below 256 KiB.
_ITEMS_BYTES_MAX = 192 << 10


Text = Annotated[str, Field(max_length=200), fields.Expected("at most 200 characters")]


class Position(TypedDict):
    """The position of a page in its list."""

    #: Number of items that match all filters.
    total: int
    #: Offset of the next page; null on the last page.
    next_offset: int | None


class Part[T](Position):
    """A page of any list."""

    items: list[T]


class Window(parsing.Parameters):
    """Pagination parameters: an offset and a limit."""

    #: Number of items to skip.
    offset: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0
    #: Maximum number of items per page; a page has fewer if the items are large.
    limit: Annotated[int, fields.Whole(1, LIMIT_MAX)] = LIMIT_DEFAULT

    def of[T](self, items: Sequence[T]) -> Sequence[T]:
        """Return the items that the offset and the limit select."""
        return items[self.offset : self.offset + self.limit]

    def page[T](self, items: Sequence[T]) -> Part[T]:
        """Return the requested page of a complete list."""
        return self.page_with(self.of(items), len(items))

    def page_with[T](self, part: Iterable[T], total: int) -> Part[T]:
        """Build a page from the selected items, as many as fit. `total` is the list's length."""
        items = truncate_to_size_limit(part)
        end = self.offset + len(items)
        return {"total": total, "next_offset": end if end < total else None, "items": items}


def truncate_to_size_limit[T](items: Iterable[T]) -> list[T]:
    """Return as many of the first items as fit in a response, and at least one."""
    page: list[T] = []
    budget = _ITEMS_BYTES_MAX
    for item in items:
        budget -= len(to_json(item)) + 1
        if budget < 0 and page:
            break
        page.append(item)
    return page

"""Printing of the API's lists."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from zlayer_native.cli import output
from zlayer_native.cli.output import Cell, Format


@dataclass(frozen=True)
class Listing:
    """How the items of one kind are printed.

    Attributes:
        headers: titles of the columns.
        wide_headers: those that `-o wide` adds.
        row: makes the cells of an item; its second argument says whether all columns are wanted.
        name: key of an item's id or name.
        empty: what is said where there is no item.
        gives_way: columns that a narrow terminal does without, the first ones first.
        afterwards: prints a remark after a page, in any format.
    """

    headers: Sequence[str]
    row: Callable[[Any, bool], list[Cell]]
    name: str
    empty: str
    wide_headers: Sequence[str] = ()
    gives_way: Sequence[str] = ()
    afterwards: Callable[[], None] | None = None

    def show(self, form: Format, page: Mapping[str, Any]) -> None:
        """Print a page of the API in the wanted format."""
        names = (item[self.name] for item in page["items"])
        output.show(form, page, names, lambda wide: self.draw(page["items"], wide))
        if self.afterwards:
            self.afterwards()

    def draw(self, items: Sequence[Any], wide: bool) -> None:
        """Print the table; `wide` adds columns, and none gives way."""
        output.table(
            (*self.headers, *(self.wide_headers if wide else ())),
            [self.row(item, wide) for item in items],
            gives_way=() if wide else self.gives_way,
        )
        if not items:
            output.note(self.empty)

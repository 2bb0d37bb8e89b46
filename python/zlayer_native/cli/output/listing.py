"""Printing of the API's lists."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from zlayer_native.cli import output
from zlayer_native.cli.output import Cell, Format
lazy from zlayer_native.client.http.paging import Page


@dataclass(frozen=True)
class Listing[Item]:
    """How the items of one kind are printed.

    Attributes:
        headers: titles of the columns.
        wide_headers: those that `-o wide` adds.
        row: makes the cells of an item; its second argument says whether all columns are wanted.
        name: returns an item's id or name.
        empty: the message to print if there are no items.
        gives_way: columns to drop, in this order, if the terminal is too narrow.
        afterwards: prints a remark after a page, in any format.
        optional: columns that are left out while no item has a value for them.
        order: returns the sort key of an item in a table; other formats keep the order of the API.
    """

    headers: Sequence[str]
    row: Callable[[Item, bool], list[Cell]]
    name: Callable[[Item], object]
    empty: str
    wide_headers: Sequence[str] = ()
    gives_way: Sequence[str] = ()
    afterwards: Callable[[], None] | None = None
    optional: Sequence[str] = ()
    order: Callable[[Item], Any] | None = None

    def show(self, output_format: Format, page: Page[Item]) -> None:
        """Print a page of the API in the wanted format."""
        names = map(self.name, page["items"])
        output.show(output_format, page, names, lambda wide: self.draw(page["items"], wide))
        if self.afterwards:
            self.afterwards()

    def draw(self, items: Sequence[Item], wide: bool) -> None:
        """Print the table. With `wide`, add the wide columns and drop none."""
        headers = [*self.headers, *(self.wide_headers if wide else ())]
        ordered = sorted(items, key=self.order) if self.order else items
        rows = [self.row(item, wide) for item in ordered]
        for column in sorted(map(headers.index, self.optional), reverse=True):
            if all(row[column].text == Cell(None).text for row in rows):
                del headers[column]
                for row in rows:
                    del row[column]
        output.table(headers, rows, gives_way=() if wide else self.gives_way)
        if not items:
            output.note(self.empty)

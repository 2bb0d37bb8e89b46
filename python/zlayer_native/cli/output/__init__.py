"""Output of commands: data on standard output, remarks on standard error.

Tables are drawn for a terminal only; a pipe and a dumb terminal get aligned columns without
colours, boxes or cuts.
JSON and YAML are the API's own documents.
"""

from __future__ import annotations

import enum
import json
import os
import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from zlayer_native.process import text
from zlayer_native.text_table import aligned, display_width, padded_row

if TYPE_CHECKING:
    from rich.console import Console

_GAP = "  "


class Format(enum.StrEnum):
    """Formats of every answer.

    `table` is for people, `wide` has every column. `json` and `yaml` are the API's own documents.
    `name` is the ids or names alone, one a line.
    """

    TABLE = "table"
    WIDE = "wide"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"


@dataclass(frozen=True)
class Cell:
    """Value of a table with its style on a terminal."""

    value: object
    style: str = ""

    @property
    def text(self) -> str:
        """Printable text of the value."""
        return text.plain(text.word(self.value))


_STYLES = {
    "Ready": "green",
    "Suspect": "yellow",
    "Unreachable": "red",
    "Draining": "cyan",
    "Left": "dim",
}


def state(name: object) -> Cell:
    """Make the cell of a node's state, in its colour."""
    return Cell(name, _STYLES.get(str(name), ""))


def show(form: Format, content: Any, ids: Iterable[object], draw: Callable[[bool], None]) -> None:
    """Print an answer in the wanted format.

    Args:
        form: the format.
        content: the document.
        ids: ids or names of what it is about.
        draw: prints it for people; its argument says whether all columns are wanted.
    """
    if is_document(form):
        document(form, content)
    elif form is Format.NAME:
        names(ids)
    else:
        draw(form is Format.WIDE)


def outcome(form: Format, content: Any, name: object, told: str) -> None:
    """Print what a change did: a line for people, the document, or the name of what it changed."""
    show(form, content, [name], lambda _: plain_line(told))


def item(form: Format, content: Any, name: object, draw: Callable[[], None]) -> None:
    """Print one answer of a stream; as `show`, with documents made for a stream."""
    if is_document(form):
        line(form, content)
    else:
        show(form, content, [name], lambda _: draw())


def names(ids: Iterable[object]) -> None:
    """Print ids, one a line."""
    for item in ids:
        _write(text.plain(item))


def is_document(form: Format) -> bool:
    """Whether the format is the API's document itself."""
    return form.value in ("json", "yaml")


def document(form: Format, content: Any) -> None:
    """Print a document as JSON or YAML."""
    if form.value == "json":
        _write(json.dumps(content, indent=2))
        return
    import yaml

    _write(yaml.safe_dump(content, sort_keys=False, default_flow_style=False).rstrip("\n"))


def line(form: Format, content: Any) -> None:
    """Print one document of a stream: a line of JSON, or a YAML document after `---`."""
    if form.value == "json":
        _write(json.dumps(content, separators=(",", ":")))
        return
    sys.stdout.write("---\n")
    document(form, content)


def table(
    headers: Sequence[str], rows: Sequence[Sequence[Cell]], *, gives_way: Sequence[str] = ()
) -> None:
    """Print a table.

    Args:
        headers: titles of the columns.
        rows: the cells of each row.
        gives_way: columns that a narrow terminal does without, the first ones first. The others are
            folded where that is not enough.
    """
    if not on_terminal():
        _write("\n".join(aligned([headers, *([cell.text for cell in row] for row in rows)])))
        return
    from rich.table import Table
    from rich.text import Text

    console = _console()
    left_out = _without_room(headers, rows, gives_way, console.width)
    drawn = Table(box=None, pad_edge=False, header_style="bold")
    for header in headers:
        if header not in left_out:
            drawn.add_column(header, overflow="fold")
    for row in rows:
        cells = zip(headers, row, strict=True)
        drawn.add_row(
            *(Text(cell.text, cell.style) for header, cell in cells if header not in left_out)
        )
    console.print(drawn)
    if left_out:
        note(f"no room for {', '.join(left_out)}; -o wide prints all")


def _without_room(
    headers: Sequence[str], rows: Sequence[Sequence[Cell]], gives_way: Sequence[str], width: int
) -> list[str]:
    """Return the columns that have to go, so that the others fit into `width`."""
    widths = {
        header: max(display_width(header), *(display_width(row[index].text) for row in rows), 0)
        for index, header in enumerate(headers)
    }
    left_out: list[str] = []
    for header in gives_way:
        if sum(widths.values()) + len(_GAP) * (len(widths) - 1) <= width:
            break
        del widths[header]
        left_out.append(header)
    return left_out


def fixed(cells: Sequence[Cell], widths: Sequence[int]) -> None:
    """Print one line of a table that has no end: columns of given widths, longer cells push on."""
    if not on_terminal():
        _write(padded_row([cell.text for cell in cells], _at_least(cells, widths)))
        return
    from rich.text import Text

    drawn = Text(end="")
    for cell, wanted in zip(cells, _at_least(cells, widths), strict=True):
        drawn.append(cell.text, cell.style)
        drawn.append(" " * (wanted - display_width(cell.text)) + _GAP)
    drawn.rstrip()
    _console().print(drawn, soft_wrap=True)
    sys.stdout.flush()


def _at_least(cells: Sequence[Cell], widths: Sequence[int]) -> list[int]:
    return [
        max(wanted, display_width(cell.text)) for cell, wanted in zip(cells, widths, strict=True)
    ]


def facts(pairs: Sequence[tuple[str, Cell]]) -> None:
    """Print what is known of one thing, a line each."""
    longest = max(len(name) for name, _ in pairs)
    if not on_terminal():
        _write("\n".join(aligned([(name, cell.text) for name, cell in pairs])))
        return
    from rich.text import Text

    for name, cell in pairs:
        drawn = Text.assemble((f"{name:<{longest}}{_GAP}", "bold"), (cell.text, cell.style))
        _console().print(drawn, soft_wrap=True)
    sys.stdout.flush()


def plain_line(content: object = "") -> None:
    """Print a line of data."""
    _write(text.plain(content))


note = text.note


def on_terminal() -> bool:
    """Whether standard output is a terminal that draws; a dumb one gets what a pipe gets."""
    return sys.stdout.isatty() and os.environ.get("TERM") != "dumb"


def _console() -> Console:
    from rich.console import Console

    # Neither markup nor emoji codes nor guessed highlights: values are printed as they are.
    return Console(file=sys.stdout, markup=False, emoji=False, highlight=False)


def _write(content: str) -> None:
    # Flushed, so that a reader who has gone is noticed here and not while the process ends.
    print(content, flush=True)

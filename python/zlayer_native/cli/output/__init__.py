"""Command output: data on standard output, remarks on standard error.

Tables are styled only on a terminal. A pipe or a dumb terminal gets aligned columns without colours
or truncation. JSON and YAML output is the API's own response.
"""

import enum
import functools
import json
import os
import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any
lazy import shutil

lazy from rich.console import Console
lazy from rich.table import Table
lazy from rich.text import Text

from zlayer_native.model.text import text
from zlayer_native.model.text.text_table import display_width
lazy from zlayer_native.model.text.yaml_text import is_utf8, yaml_text

_GAP = "  "
#: The number of each style in an escape sequence; colours are from 30 on.
_SGR = {"bold": 1, "dim": 2, "red": 31, "green": 32, "yellow": 33, "cyan": 36}


class Format(enum.StrEnum):
    """The output formats of `--output`.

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

    @functools.cached_property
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


def show(
    output_format: Format, content: Any, ids: Iterable[object], draw: Callable[[bool], None]
) -> None:
    """Print a response in the selected format.

    Args:
        output_format: the format.
        content: the document.
        ids: ids or names of what it is about.
        draw: prints it for people; its argument says whether all columns are wanted.
    """
    if is_document(output_format):
        document(output_format, content)
    elif output_format is Format.NAME:
        names(ids)
    else:
        draw(output_format is Format.WIDE)


def outcome(output_format: Format, content: Any, name: object, message: str) -> None:
    """Print the result of a change: a one-line message, the document, or the changed name."""
    show(output_format, content, [name], lambda _: plain_line(message))


def item(output_format: Format, content: Any, name: object, draw: Callable[[], None]) -> None:
    """Print one item of a stream. Like `show`, but each document is self-delimiting."""
    if is_document(output_format):
        line(output_format, content)
    else:
        show(output_format, content, [name], lambda _: draw())


def names(ids: Iterable[object]) -> None:
    """Print ids, one a line."""
    for item in ids:
        _write(text.plain(item))


def is_document(output_format: Format) -> bool:
    """Whether the format is the API's document itself."""
    return output_format.value in ("json", "yaml")


def document(output_format: Format, content: Any) -> None:
    """Print a document as JSON or YAML."""
    if output_format.value == "json":
        _write(json.dumps(content, indent=2))
        return
    _write(yaml_text(content, allow_unicode=is_utf8(sys.stdout)).rstrip("\n"))


def line(output_format: Format, content: Any) -> None:
    """Print one document of a stream, as a line of JSON or as a YAML document after `---`."""
    if output_format.value == "json":
        _write(json.dumps(content, separators=(",", ":")))
        return
    sys.stdout.write("---\n")
    document(output_format, content)


def table(
    headers: Sequence[str], rows: Sequence[Sequence[Cell]], *, gives_way: Sequence[str] = ()
) -> None:
    """Print a table.

    Args:
        headers: titles of the columns.
        rows: the cells of each row.
        gives_way: columns to drop, in this order, if the terminal is too narrow. If that is not
            enough, the remaining columns are wrapped.
    """
    rows = [[Cell(header, "bold") for header in headers], *rows]
    widths = [
        max(display_width(cell.text) for cell in column) for column in zip(*rows, strict=True)
    ]
    room = sys.maxsize
    if on_terminal():
        room = shutil.get_terminal_size().columns
    kept = list(range(len(headers)))
    left_out = []

    def fits() -> bool:
        return bool(sum(widths[index] + len(_GAP) for index in kept) - len(_GAP) <= room)

    for header in gives_way:
        if not fits():
            kept.remove(headers.index(header))
            left_out.append(header)
    rows = [[row[index] for index in kept] for row in rows]
    if fits():
        widths = [widths[index] for index in kept]
        _write("\n".join(_row(row, widths) for row in rows))
    else:
        _fold(rows)
    if left_out:
        note(f"no room for {', '.join(left_out)}; -o wide prints all")


def _fold(rows: Sequence[Sequence[Cell]]) -> None:
    """Print a table that is too wide. Only this needs rich, which is slow to load."""
    drawn = Table(box=None, pad_edge=False, header_style="bold")
    for header in rows[0]:
        drawn.add_column(Text(header.text), overflow="fold")
    for row in rows[1:]:
        drawn.add_row(*(Text(cell.text, cell.style) for cell in row))
    Console(file=sys.stdout).print(drawn)


def _row(cells: Sequence[Cell], widths: Sequence[int]) -> str:
    parts = []
    for cell, width in zip(cells, widths, strict=True):
        shown = cell.text
        style = _SGR.get(cell.style)
        spaces = " " * (width - display_width(shown))
        if style and shown and on_terminal() and (style < 30 or not os.environ.get("NO_COLOR")):
            shown = f"\x1b[{style}m{shown}\x1b[0m"
        parts.append(shown + spaces)
    return _GAP.join(parts).rstrip()


def fixed(cells: Sequence[Cell], widths: Sequence[int]) -> None:
    """Print one row of a streaming table with fixed widths. A longer cell shifts the rest."""
    _write(_row(cells, widths))


def facts(pairs: Sequence[tuple[str, Cell]]) -> None:
    """Print name and value pairs, one per line."""
    widths = max(display_width(name) for name, _ in pairs), 0
    _write("\n".join(_row((Cell(name, "bold"), cell), widths) for name, cell in pairs))


def plain_line(content: object = "") -> None:
    """Print a line of data."""
    _write(text.plain(content))


note = text.note


def on_terminal() -> bool:
    """Whether standard output is a terminal that supports styling."""
    return sys.stdout.isatty() and os.environ.get("TERM") != "dumb"


def _write(content: str) -> None:
    # Flush, so that a closed pipe is detected here and not at exit.
    print(content, flush=True)

"""Aligned columns of plain text, the package's only table layout."""

import unicodedata
from collections.abc import Sequence

_GAP = "  "


def display_width(text: str) -> int:
    """Count the columns of a text in a terminal."""
    if text.isascii():
        return len(text)
    wide = sum(unicodedata.east_asian_width(char) in "WF" for char in text)
    return len(text) + wide - sum(unicodedata.combining(char) != 0 for char in text)


def pad(text: str, width: int, *, right: bool = False) -> str:
    """Fill a text with spaces up to `width` columns; `right` puts them before it."""
    spaces = " " * (width - display_width(text))
    return spaces + text if right else text + spaces


def padded_row(cells: Sequence[str], widths: Sequence[int], *, right: bool = False) -> str:
    """Join the cells of a row at the given widths, without spaces at its end."""
    pairs = zip(cells, widths, strict=True)
    return _GAP.join(pad(cell, width, right=right) for cell, width in pairs).rstrip()


def aligned(rows: Sequence[Sequence[str]], *, right: bool = False, width_min: int = 0) -> list[str]:
    """Format rows as lines; each column is as wide as its widest cell, at least `width_min`."""
    widths = [max(width_min, *map(display_width, column)) for column in zip(*rows, strict=True)]
    return [padded_row(row, widths, right=right) for row in rows]

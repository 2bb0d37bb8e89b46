"""Markdown of tables and of texts from docstrings."""

import re
import textwrap
from collections.abc import Iterable, Sequence

#: Headings that Google's style gives to a docstring's indented blocks.
_SECTION = re.compile(r"(Args|Attributes|Raises|Returns|Yields):")
_ITEM = re.compile(r"^\*{0,2}(\w[\w.]*): (.*)", re.MULTILINE)


def cell(text: str) -> str:
    """Return a text as the cell of a table: in one line, and without the table's own signs."""
    return " ".join(text.split()).replace("|", "\\|")


def table(headers: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table, or nothing when it has no rows."""
    lines = [f"| {' | '.join(map(cell, row))} |\n" for row in rows]
    if not lines:
        return ""
    return f"| {' | '.join(headers)} |\n|{'---|' * len(headers)}\n{''.join(lines)}\n"


def docstring(text: str) -> str:
    """Return a docstring in Google's style, dedented, as paragraphs and lists."""
    parts = []
    for paragraph in text.split("\n\n"):
        title, _, block = paragraph.partition("\n")
        if _SECTION.fullmatch(title):
            items = _ITEM.sub(r"`\1`: \2", "\n".join(_items(block)))
            parts += [title, re.sub("^", "* ", items, flags=re.MULTILINE)]
        elif title.endswith(":") and block.startswith("    "):
            parts += [title, f"```text\n{textwrap.dedent(block)}\n```"]
        elif paragraph.startswith("    "):
            parts.append(f"```text\n{paragraph}\n```")
        else:
            parts.append(paragraph)
    # What is indented stays one block over its empty lines.
    return "\n\n".join(parts).replace("\n```\n\n```text\n", "\n\n") + "\n\n"


def _items(block: str) -> list[str]:
    """Return `name: text` lines, each with what is indented below it."""
    items: list[str] = []
    for line in block.splitlines():
        if line.startswith("     ") and items:
            items[-1] += f" {line.strip()}"
        else:
            items.append(line.strip())
    return items

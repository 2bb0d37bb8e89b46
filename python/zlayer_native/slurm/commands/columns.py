"""The formats of `squeue` and `sinfo`: `--format '%.8i %j'` and `--Format JobID:8,Name`."""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from zlayer_native.errors import ConfigError
from zlayer_native.model.text.text import plain
from zlayer_native.slurm.arguments import quoted
from zlayer_native.slurm.commands.syntax import CommandLine

#: Widest column, in characters.
WIDTH_MAX = 10_000
#: Width of a column of `--Format` that names none.
_NAMED_WIDTH = "20"


@dataclass(frozen=True)
class Field[Row]:
    """A value that a column can show.

    Attributes:
        letter: its name in `--format`; empty if it has none.
        name: its name in `--Format`; empty if it has none.
        order: its sort key, if that is not its value.
        is_cut: whether a value is truncated to the column. Slurm lets durations overflow.
    """

    letter: str
    name: str
    title: str
    value: Callable[[Row], object]
    order: Callable[[Row], Any] | None = None
    is_cut: bool = True


def constant(value: object, forms: str) -> list[Field[Any]]:
    """Return fields that always show `value`, from forms such as `%W,Licenses=LICENSES`."""
    return [
        Field(letter, name, title, lambda _: value)
        for letter, name, title in re.findall(r"(?:%(\w),)?([\w-]+)=(\S*)", forms)
    ]


def escaped(value: object, separator: str = "") -> str:
    """Format a value, escaping line breaks and the field separator."""
    text = plain(value)
    if separator and separator in text:
        return text.replace(separator, "".join(f"\\x{byte:02x}" for byte in separator.encode()))
    return text


def read_width(digits: str) -> int:
    """Read the width of a column; 0 if there is none."""
    if len(digits) > len(str(WIDTH_MAX)) or int(digits or 0) > WIDTH_MAX:
        raise ConfigError(f"a column has at most {WIDTH_MAX:,} characters, got {quoted(digits)}")
    return int(digits or 0)


def unsupported_field(name: str, option: str) -> ConfigError:
    """Return the error for a field that a command lacks."""
    return ConfigError(
        f"{option}: the field {quoted(name)} is not supported; --help lists the fields"
    )


def fields_help(fields: Iterable[Field[Any]]) -> str:
    """Return the paragraph of `--help` that lists the fields."""
    names = (
        f"{field.name or field.title}{f'=%{field.letter}' * len(field.letter)}" for field in fields
    )
    return f"Fields: {', '.join(names)}."


@dataclass
class _Column[Row]:
    field: Field[Row]
    is_right: bool
    #: 0 leaves a value as it is; None fits the column to the widest one.
    width: int | None
    suffix: str

    def cell(self, text: str, *, is_title: bool = False) -> str:
        if width := self.width:
            text = text[:width] if is_title or self.field.is_cut else text
            text = text.rjust(width) if self.is_right else text.ljust(width)
        return text + self.suffix


class Table[Row]:
    """The columns and the order that a command line asks for.

    Raises:
        ConfigError: it names a field that is not among `fields`.
    """

    def __init__(self, fields: Sequence[Field[Row]], line: CommandLine, default: str) -> None:
        self._by_letter = {field.letter: field for field in fields if field.letter}
        self._has_header = "noheader" not in line
        self._prefix = ""
        self._columns: list[_Column[Row]] = []
        if line.text("Format").lower() == "all":
            self._read_letters("%all")
        elif "Format" in line:
            self._read_names(line.items("Format"), fields)
        else:
            self._read_letters(line.text("format") or default)
        self._sort_keys = [
            (self._field(key.lstrip("+-"), "--sort"), key.startswith("-"))
            for key in line.items("sort")
        ]

    @property
    def fields(self) -> list[Field[Row]]:
        """The field of each column."""
        return [column.field for column in self._columns]

    def _field(self, letter: str, option: str) -> Field[Row]:
        if letter not in self._by_letter:
            raise unsupported_field(f"%{letter}", option)
        return self._by_letter[letter]

    def _read_letters(self, text: str) -> None:
        if text == "%all":
            text = "|".join(f"%{letter}" for letter in sorted(self._by_letter, key=str.swapcase))
        self._prefix = text.partition("%")[0]
        for dot, digits, letter, suffix in re.findall(r"%(\.?)(#|[0-9]*)(.?)([^%]*)", text):
            width = None if digits == "#" else read_width(digits)
            self._columns.append(_Column(self._field(letter, "--format"), bool(dot), width, suffix))

    def _read_names(self, items: list[str], fields: Sequence[Field[Row]]) -> None:
        by_name = {field.name.lower(): field for field in fields if field.name}
        for item in items:
            name, colon, form = item.partition(":")
            if name.lower() not in by_name:
                raise unsupported_field(name, "--Format")
            dot, digits, suffix = re.findall(r"(\.?)([0-9]*)(.*)", form, re.DOTALL)[0]
            width = read_width(digits if colon else _NAMED_WIDTH)
            self._columns.append(_Column(by_name[name.lower()], bool(dot), width, suffix))

    def lines(self, rows: list[Row]) -> Iterator[str]:
        """Sort the rows, and yield the header and a line for each."""
        for field, is_reversed in reversed(self._sort_keys):
            key: Callable[[Row], Any] = field.order or field.value
            rows.sort(key=key, reverse=is_reversed)
        columns = self._columns
        separator = "|" if any("|" in column.suffix for column in columns) else ""
        for column in columns:
            if column.width is None:
                texts = (escaped(column.field.value(row), separator) for row in rows)
                column.width = max(map(len, [column.field.title, *texts]))
        if self._has_header:
            yield self._prefix + "".join(
                item.cell(item.field.title, is_title=True) for item in columns
            )
        for row in rows:
            cells = (item.cell(escaped(item.field.value(row), separator)) for item in columns)
            yield self._prefix + "".join(cells)

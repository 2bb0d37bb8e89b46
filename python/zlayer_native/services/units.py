"""Conversion of durations, sizes, shares, signals and modes between text and numbers."""

from __future__ import annotations

import math
import re
import signal
from fractions import Fraction

from zlayer_native.config.durations import parse_duration

_MS = re.compile(r"(0|[1-9][0-9]{0,11})ms")
_FRACTION_OF_TIME = re.compile(r"([0-9]{1,9}\.[0-9]{1,3})([dhms])")
_SIZE = re.compile(r"((?:0|[1-9][0-9]{0,17})(?:\.[0-9]{1,9})?) ?([A-Za-z]{0,3})")
_MILLICORES = re.compile(r"(0|[1-9][0-9]{0,11})m")
_DECIMAL = re.compile(r"(0|[1-9][0-9]{0,8})(?:\.([0-9]{1,3})0*)?")
_OCTAL = re.compile(r"(?:0o)?([0-7]{1,4})")

_DURATIONS = ((86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s"))
_BINARY = {"TiB": 1 << 40, "GiB": 1 << 30, "MiB": 1 << 20, "KiB": 1 << 10, "B": 1}
#: By unit without its `B`, as Kubernetes writes them.
_DECIMAL_UNITS = {"T": 10**12, "G": 10**9, "M": 10**6, "K": 1000, "k": 1000}


class AmbiguousSize(ValueError):
    """A size such as `512m`, which is mebibytes to Docker and thousandths of a byte to Kubernetes.

    Attributes:
        meant: the spellings that it may stand for.
    """

    def __init__(self, count: str, prefix: str) -> None:
        super().__init__("an ambiguous size")
        self.meant = f"{count}{prefix}iB, or {count}{prefix}B for powers of 1000"


def milliseconds(value: object) -> int:
    """Return a duration in milliseconds: as `parse_duration`, or text such as `500ms` or `1.5s`.

    Raises:
        ValueError: it is no duration; the message says what is wrong.
    """
    text = value if isinstance(value, str) else ""
    if match := _MS.fullmatch(text):
        return int(match[1])
    if match := _FRACTION_OF_TIME.fullmatch(text):
        return int(Fraction(match[1]) * parse_duration(f"1{match[2]}") * 1000)
    return parse_duration(value) * 1000


def duration_text(ms: int) -> str:
    """Return the text of a duration, such as `1m30s` or `500ms`."""
    if ms % 1000:
        return f"{ms}ms"
    text = ""
    for size, unit in _DURATIONS:
        count, ms = divmod(ms, size)
        text += f"{count}{unit}" if count else ""
    return text or "0s"


def byte_count(value: object) -> int:
    """Return a size in bytes, rounded up: a whole number, or text such as `1.5GiB` or `2G`.

    Units with an `i` are powers of 1024, the others of 1000; the `B` may be left out.

    Raises:
        ValueError: it is no size, or an ambiguous one.
    """
    if isinstance(value, int) and not isinstance(value, bool) and value >= 0:
        return int(value)
    match = _SIZE.fullmatch(value) if isinstance(value, str) else None
    if match is None:
        raise ValueError("not a size")
    count, unit = match.groups()
    prefix = unit[:1].upper()
    if unit in ("", "B", "b") and count.isdigit():
        return int(count)
    if prefix not in _DECIMAL_UNITS or unit[1:].lower() not in ("", "b", "i", "ib"):
        raise ValueError("not a size")
    if unit[1:2].lower() == "i":
        return math.ceil(Fraction(count) * _BINARY[f"{prefix}iB"])
    if unit.removesuffix("B") not in _DECIMAL_UNITS:
        raise AmbiguousSize(count, prefix)
    return math.ceil(Fraction(count) * _DECIMAL_UNITS[prefix])


def size_text(count: int) -> str:
    """Return the exact text of a size in the largest binary unit, such as `512MiB`."""
    unit = next((unit for unit, size in _BINARY.items() if count and count % size == 0), "B")
    return f"{count // _BINARY[unit]}{unit}"


def thousandths(value: object) -> int:
    """Return a number with at most three decimals in thousandths.

    Raises:
        ValueError: it is none.
    """
    is_number = isinstance(value, str | int | float) and not isinstance(value, bool)
    match = _DECIMAL.fullmatch(str(value)) if is_number else None
    if match is None:
        raise ValueError("not a number with at most three decimals")
    return int(match[1]) * 1000 + int((match[2] or "").ljust(3, "0"))


def millicores(value: object) -> int:
    """Return cores in thousandths: a number such as `0.5`, or text such as `500m`.

    Raises:
        ValueError: it is neither.
    """
    match = _MILLICORES.fullmatch(value) if isinstance(value, str) else None
    return int(match[1]) if match else thousandths(value)


def number(count: int) -> int | float:
    """Return thousandths as a number, which is whole where it can be."""
    return count // 1000 if count % 1000 == 0 else count / 1000


def signal_number(name: str) -> int:
    """Return the number of a signal, such as `SIGTERM` or `TERM`; a number stands for itself.

    Raises:
        ValueError: there is no such signal.
    """
    if name.isascii() and name.isdigit() and len(name) <= 2 and 1 <= int(name) <= 64:
        return int(name)
    try:
        return int(signal.Signals["SIG" + name.upper().removeprefix("SIG")])
    except KeyError:
        raise ValueError("not a signal") from None


def signal_name(wanted: int) -> str:
    """Return the name of a signal, or its number where it has none here."""
    try:
        return signal.Signals(wanted).name
    except ValueError:
        return str(wanted)


def mode(value: object) -> int:
    """Return a mode that is written in octal digits, such as `027`.

    Raises:
        ValueError: it is none.
    """
    match = _OCTAL.fullmatch(value) if isinstance(value, str) else None
    if match is None or int(match[1], 8) > 0o777:
        raise ValueError("not a mode")
    return int(match[1], 8)


def mode_text(bits: int) -> str:
    """Return the octal digits of a mode."""
    return f"{bits:04o}"

"""Conversion of durations, sizes, shares, signals and modes between text and numbers."""

import re
lazy from fractions import Fraction

from zlayer_native.model.scalars import signals
from zlayer_native.model.scalars.durations import parse_duration
from zlayer_native.model.scalars.sizes import AmbiguousSize as AmbiguousSize
from zlayer_native.model.scalars.sizes import byte_count as byte_count
from zlayer_native.model.scalars.sizes import size_text as size_text

_MS = re.compile(r"(0|[1-9][0-9]{0,11})ms")
_FRACTION_OF_TIME = re.compile(r"([0-9]{1,9}\.[0-9]{1,3})([dhms])")
_MILLICORES = re.compile(r"(0|[1-9][0-9]{0,11})m")
_DECIMAL = re.compile(r"(0|[1-9][0-9]{0,8})(?:\.([0-9]{1,3})0*)?")
_OCTAL = re.compile(r"(?:0o)?([0-7]{1,4})")

_DURATIONS = ((86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s"))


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


def thousandths(value: object) -> int:
    """Return a number with at most three decimals in thousandths.

    Raises:
        ValueError: the value is not such a number.
    """
    is_number = isinstance(value, str | int | float) and not isinstance(value, bool)
    match = _DECIMAL.fullmatch(str(value)) if is_number else None
    if match is None:
        raise ValueError("not a number with at most three decimals")
    return int(match[1]) * 1000 + int((match[2] or "").ljust(3, "0"))


def millicores(value: object) -> int:
    """Return cores in thousandths: a number such as `0.5`, or text such as `500m`.

    Raises:
        ValueError: the value has neither form.
    """
    match = _MILLICORES.fullmatch(value) if isinstance(value, str) else None
    return int(match[1]) if match else thousandths(value)


def number(count: int) -> int | float:
    """Convert thousandths to a number, which is an integer if possible."""
    return count // 1000 if count % 1000 == 0 else count / 1000


def signal_number(name: str) -> int:
    """Return the number of a signal, given as `SIGTERM`, `TERM` or digits.

    Raises:
        ValueError: there is no such signal.
    """
    if name.isascii() and name.isdigit() and len(name) <= 2 and 1 <= int(name) <= 64:
        return int(name)
    try:
        return signals.OF_LINUX["SIG" + name.upper().removeprefix("SIG")]
    except KeyError:
        raise ValueError("not a signal name") from None


def signal_name(wanted: int) -> str:
    """Return the name of a signal, or its number where it has none."""
    return signals.name_of(wanted) or str(wanted)


def mode(value: object) -> int:
    """Return a mode that is written in octal digits, such as `027`.

    Raises:
        ValueError: the value is not such a mode.
    """
    match = _OCTAL.fullmatch(value) if isinstance(value, str) else None
    if match is None or int(match[1], 8) > 0o777:
        raise ValueError("not an octal file mode")
    return int(match[1], 8)


def mode_text(bits: int) -> str:
    """Return the octal digits of a mode."""
    return f"{bits:04o}"

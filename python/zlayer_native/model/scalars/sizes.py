"""Conversion of sizes between text and bytes."""

import math
import re
lazy from fractions import Fraction

_SIZE = re.compile(r"((?:0|[1-9][0-9]{0,17})(?:\.[0-9]{1,9})?) ?([A-Za-z]{0,3})")
_BINARY = {"TiB": 1 << 40, "GiB": 1 << 30, "MiB": 1 << 20, "KiB": 1 << 10, "B": 1}
#: Bytes in each decimal unit. The units lack their `B`, as Kubernetes writes them.
_DECIMAL_UNITS = {"T": 10**12, "G": 10**9, "M": 10**6, "K": 1000, "k": 1000}


class AmbiguousSize(ValueError):
    """A size such as `512m`, which is mebibytes to Docker and thousandths of a byte to Kubernetes.

    Attributes:
        meant: the unambiguous spellings to suggest.
    """

    def __init__(self, count: str, prefix: str) -> None:
        super().__init__("an ambiguous size")
        self.meant = f"{count}{prefix}iB, or {count}{prefix}B for powers of 1000"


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

"""Formats values for display, escaping control characters in a server's response."""

import re
import sys
import time
import unicodedata
from collections.abc import Mapping

from zlayer_native.model.scalars.projects import shown
from zlayer_native.model.text import cluster_clock, suggested

#: Unicode categories that a terminal may act on or hide: control, format (direction marks, zero
#: width), surrogate, private use, unassigned, and line separators.
_HIDDEN = frozenset({"Cc", "Cf", "Cs", "Co", "Cn", "Zl", "Zp"})
_SHOWN_ASCII = b"\n" + bytes(range(0x20, 0x7F))
_COLOUR = re.compile(r"\x1b\[[0-9;:]*m")
_NONE = "-"


def note(content: object) -> None:
    """Print a remark to standard error."""
    print(plain(suggested.completed(str(content))), file=sys.stderr, flush=True)


def plain(value: object) -> str:
    """Format a value as one line, with hidden and control characters escaped."""
    text = str(value)
    if text.isascii() and text.isprintable():
        return text
    return "".join(_escaped(char) if _is_hidden(char) else char for char in text)


def plain_lines(lines: str) -> str:
    """Escape as `plain` does, but keep the line ends. Fast enough for megabytes."""
    if lines.isascii():
        others = lines.encode().translate(None, _SHOWN_ASCII).decode()
    else:
        others = "" if lines.replace("\n", "").isprintable() else lines
    for char in set(others) - {"\n"}:
        if _is_hidden(char):
            lines = lines.replace(char, _escaped(char))
    return lines


def without_colours(output: str) -> str:
    """Remove the colour codes that programs such as Flask write even without a terminal."""
    return _COLOUR.sub("", output)


def _is_hidden(char: str) -> bool:
    return unicodedata.category(char) in _HIDDEN


def _escaped(char: str) -> str:
    return char.encode("unicode_escape").decode()


def span(ms: float | None) -> str:
    """Format a duration in its two largest units: `800ms`, `12s`, `3m20s`, `2h5m`, `4d1h`."""
    if ms is None:
        return _NONE
    if ms < 1000:
        return f"{max(0, int(ms))}ms"
    seconds = int(ms // 1000)
    for size, unit, small, smaller in _UNITS:
        if seconds >= size:
            rest = seconds % size // small
            return f"{seconds // size}{unit}" + (f"{rest}{smaller}" if rest and smaller else "")
    return f"{seconds}s"


_UNITS = ((86_400, "d", 3600, "h"), (3600, "h", 60, "m"), (60, "m", 1, "s"), (1, "s", 1, ""))


def ago(ms: float | None) -> str:
    """Format an age of `ms` milliseconds."""
    return _NONE if ms is None else f"{span(ms)} ago"


def since(unix_ms: float | None) -> str:
    """Format the age of a time by the cluster's clock; one in the future gives `0ms ago`."""
    return _NONE if unix_ms is None else ago(cluster_clock.now() * 1000 - unix_ms)


def until(unix_ms: float | None) -> str:
    """Format the distance of a time, `in 59m` or `12s ago`, by the cluster's clock."""
    if unix_ms is None:
        return _NONE
    left = unix_ms - cluster_clock.now() * 1000
    return f"in {span(left)}" if left > 0 else ago(-left)


def local_time(unix_ms: float | None) -> str:
    """Format date and time in this machine's zone, to the second."""
    if unix_ms is None:
        return _NONE
    try:
        return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(unix_ms / 1000))
    except ValueError, OverflowError, OSError:  # Out of the calendar's range.
        return f"{unix_ms}ms"


def labels(items: Mapping[str, str] | None) -> str:
    """Format labels as `a=1,b=2`."""
    return ",".join(f"{key}={value}" for key, value in sorted((items or {}).items())) or _NONE


def size(count: float | None) -> str:
    """Format bytes in binary units: `512B`, `1.5GiB`."""
    if count is None:
        return _NONE
    for unit in ("B", "KiB", "MiB", "GiB", "TiB"):
        if count < 1024 or unit == "TiB":
            break
        count /= 1024
    return f"{count:.0f}{unit}" if unit == "B" or count >= 100 else f"{count:.1f}{unit}"


def word(value: object) -> str:
    """Format a value, with a dash for None or an empty string."""
    return _NONE if value is None or value == "" else str(value)


def gpus(count: int, held: dict[str, int]) -> str:
    """Format GPU usage from the thousandths that each holder has, such as `2/8: train 2`."""
    largest_first = sorted(held.items(), key=lambda holder: (-holder[1], holder[0]))
    holders = ", ".join(f"{shown(name)} {share / 1000:g}" for name, share in largest_first[:5])
    more = f" and {len(largest_first) - 5} more" if largest_first[5:] else ""
    total = f"{sum(held.values()) / 1000:g}/{count}"
    return f"{total}: {holders}{more}" if held else total

"""Times, sizes and lists as Slurm writes them."""

import contextlib
import datetime
import itertools
import os
import re
import time
from collections.abc import Iterable

from zlayer_native.errors import ConfigError
from zlayer_native.slurm.arguments import quoted
from zlayer_native.slurm.launcher import hostlists

_UNIT_SECS = {"seconds": 1, "minutes": 60, "hours": 3600, "days": 86_400, "weeks": 604_800}
_DATES = ("%Y-%m-%d", "%m/%d/%y", "%m%d%y")
_CLOCKS = ("", "T%H:%M", "T%H:%M:%S", "-%H:%M", "-%H:%M:%S")


def duration(seconds: int | None) -> str:
    """Return `00:05:00` or `1-00:00:00`; None is no limit."""
    if seconds is None:
        return "UNLIMITED"
    days, rest = divmod(seconds, 86_400)
    return (f"{days}-" if days else "") + f"{rest // 3600:02}:{rest // 60 % 60:02}:{rest % 60:02}"


def short_duration(seconds: int | None) -> str:
    """Return `5:00`, `1:05:00` or `1-00:00:00`."""
    return duration(seconds).removeprefix("00:").removeprefix("0")


def moment(unix_ms: int | None, unknown: str = "Unknown") -> str:
    """Return a local time, in the format of `SLURM_TIME_FORMAT` if that is one of `strftime`."""
    if unix_ms is None:
        return unknown
    chosen = os.environ.get("SLURM_TIME_FORMAT", "")
    form = chosen if "%" in chosen else "%Y-%m-%dT%H:%M:%S"
    return time.strftime(form, time.localtime(unix_ms // 1000))


def read_moment(text: str, option: str, now_ms: int) -> int:
    """Read a local time such as `2027-01-31T08:00`, `08:00` or `now-2days`, as Unix ms."""
    if relative := re.fullmatch("now(?:([-+][0-9]{1,9})([a-z]*))?", text.lower()):
        for unit, seconds in _UNIT_SECS.items():
            if unit.startswith(relative[2] or ""):
                return max(0, now_ms + int(relative[1] or 0) * seconds * 1000)
    today = time.strftime("%Y-%m-%d", time.localtime(now_ms // 1000))
    full = {"today": "00:00", "midnight": "00:00", "noon": "12:00"}.get(text.lower(), text)
    if re.match("[0-9]{1,2}:", full):
        full = f"{today}T{full}"
    elif short := re.fullmatch("([0-9]{2})/?([0-9]{2})", full):
        full = f"{today[:4]}-{short[1]}-{short[2]}"
    for date, clock in itertools.product(_DATES, _CLOCKS):
        with contextlib.suppress(ValueError, OverflowError, OSError):
            local = datetime.datetime.strptime(full, date + clock).astimezone()
            return max(0, int(local.timestamp()) * 1000)
    expected = "YYYY-MM-DD[THH:MM[:SS]], MM/DD[/YY], HH:MM[:SS], today, now or now-2days"
    raise ConfigError(f"{option}: expected {expected}, got {quoted(text)}")


def size(count: int, unit: str = "") -> str:
    """Return bytes in a unit; by default in the largest one that divides them, such as `4G`."""
    if not count:
        return "0"
    units = {letter: 1024**power for power, letter in enumerate("KMGTP", 1)}
    unit = unit or next((letter for letter in "PTGM" if not count % units[letter]), "K")
    whole, rest = divmod(count, units[unit])
    return f"{count / units[unit]:.2f}{unit}" if rest else f"{whole}{unit}"


def ranges(numbers: Iterable[int]) -> list[str]:
    """Return rising numbers as ranges, such as `1-3` and `7`."""
    return _ranges(map(str, numbers))


def _ranges(numerals: Iterable[str]) -> list[str]:
    ends: list[list[str]] = []
    for numeral in numerals:
        if ends and numeral == str(int(ends[-1][-1]) + 1).zfill(len(ends[-1][0])):
            ends[-1][1:] = [numeral]
        else:
            ends.append([numeral])
    return ["-".join(pair) for pair in ends]


def _split_host(name: str) -> tuple[str, str]:
    at = max(len(name.rstrip("0123456789")), len(name) - 9)
    return name[:at], name[at:]


def host_order(name: str) -> tuple[str, int]:
    """Return the sort key that puts `n2` before `n10`."""
    stem, numeral = _split_host(name)
    return stem, int(numeral or -1)


def hostlist(names: Iterable[str]) -> str:
    """Return names in their order, as `gpu[01-03],login`."""
    parts: list[str] = []
    groups = itertools.groupby(map(_split_host, names), lambda host: (host[0], bool(host[1])))
    for (stem, is_numbered), hosts in groups:
        numerals = [numeral for _, numeral in hosts]
        if is_numbered and len(numerals) > 1:
            parts.append(f"{stem}[{','.join(_ranges(numerals))}]")
        else:
            parts += [stem + numeral for numeral in numerals]
    return ",".join(parts)


def read_hosts(lists: Iterable[str]) -> list[str]:
    """Return the names in lists such as `gpu[01-03]`."""
    try:
        return [name for text in lists for name in hostlists.expand(text)]
    except ValueError as error:
        raise ConfigError(f"invalid list of nodes: {error}") from None

"""The table of mounts that a process sees.

No mounted file system is asked, so a mount that hangs does not block these calls.
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

OWN_MOUNTS = Path("/proc/self/mountinfo")
#: How `mountinfo` writes blanks and backslashes in names.
_OCTAL = re.compile(r"\\([0-7]{3})")
#: Indexes of fields in a row. After the field `-` come the type, the source and the options.
_DEVICE, _ROOT, _POINT = 2, 3, 4


class Mount(NamedTuple):
    """A mount: which part of a file system is mounted where, its type, and that type's options."""

    root: Path
    point: Path
    kind: str
    options: frozenset[str]
    #: `MAJOR:MINOR`, which all mounts of one file system have in common.
    device: str = ""


def read_mounts(table: Path = OWN_MOUNTS) -> Iterator[Mount]:
    """Yield the mounts of a `/proc/PID/mountinfo` in its order; none where it can't be read."""
    for fields in _rows(table):
        match fields[fields.index("-") :]:
            case ["-", kind, _, options, *_]:
                root, point = Path(_unescape(fields[_ROOT])), Path(_unescape(fields[_POINT]))
                yield Mount(root, point, kind, frozenset(options.split(",")), fields[_DEVICE])


def mounts_within(path: str | Path) -> list[Path]:
    """Return the mount points at or below an absolute path without links; none without /proc."""
    prefix = f"{str(path).rstrip('/')}/"
    points = (_unescape(fields[_POINT]) for fields in _rows(OWN_MOUNTS))
    return [Path(point) for point in points if f"{point}/".startswith(prefix)]


def _rows(table: Path) -> Iterator[list[str]]:
    try:
        lines = os.fsdecode(table.read_bytes()).split("\n")
    except OSError:
        return iter(())
    rows = (line.split(" ") for line in lines)
    return (fields for fields in rows if "-" in fields[_POINT + 1 :])


def _unescape(field: str) -> str:
    return _OCTAL.sub(lambda match: chr(int(match[1], 8)), field)

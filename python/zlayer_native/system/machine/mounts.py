"""The table of mounts that this process sees."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from zlayer_native.system.files.mount_points import unescape


class Mount(NamedTuple):
    """A mount: which part of a file system is mounted where, its type, and that type's options."""

    root: Path
    point: Path
    kind: str
    options: frozenset[str]
    #: `MAJOR:MINOR`, which all mounts of one file system have in common.
    device: str = ""


def read_mounts(table: Path) -> Iterator[Mount]:
    """Yield the mounts of a `/proc/PID/mountinfo` in its order; none where it can't be read."""
    try:
        lines = table.read_text(errors="surrogateescape").splitlines()
    except OSError:
        return
    for line in lines:
        before, _, after = line.partition(" - ")
        fields, system = before.split(), after.split()
        if len(fields) >= 5 and len(system) >= 3:
            options = frozenset(system[2].split(","))
            root, point = Path(unescape(fields[3])), Path(unescape(fields[4]))
            yield Mount(root, point, system[0], options, fields[2])

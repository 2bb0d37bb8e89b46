"""Find the mount points in a folder."""

from __future__ import annotations

import os
import re
from pathlib import Path

#: How `mountinfo` writes blanks and backslashes in names.
_OCTAL = re.compile(r"\\([0-7]{3})")


def mounts_within(path: str | Path) -> list[Path]:
    """Return the mount points at or below an absolute path without links; none without /proc.

    No mounted file system is asked, so a mount that hangs does not block this call.
    """
    try:
        table = os.fsdecode(Path("/proc/self/mountinfo").read_bytes())
    except OSError:
        return []
    prefix = f"{str(path).rstrip('/')}/"
    points = (unescape(line.split(" ")[4]) for line in table.split("\n") if line)
    return [Path(point) for point in points if f"{point}/".startswith(prefix)]


def unescape(field: str) -> str:
    """Decode a path of `mountinfo`."""
    return _OCTAL.sub(lambda match: chr(int(match[1], 8)), field)

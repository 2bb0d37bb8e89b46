"""The disks that /etc/fstab puts below a daemon's folder."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

FSTAB, _MOUNTED = Path("/etc/fstab"), Path("/proc/self/mounts")


def missing_mount(folder: Path) -> Path | None:
    """Return a mount point above a folder that has a line in /etc/fstab, and is not mounted."""
    mounted = {point for point, _ in _above(folder, _MOUNTED)}
    return next((point for point, _ in _above(folder, FSTAB) if point not in mounted), None)


def late_mount_units(folder: Path) -> list[str]:
    """Return the units of the mounts above a folder that a boot does not wait for."""
    late = {"nofail", "noauto", "_netdev"}
    return [_unit_name(point) for point, options in _above(folder, FSTAB) if options & late]


def _above(folder: Path, table: Path) -> Iterator[tuple[Path, set[str]]]:
    """Yield the mount points and options of a table's lines that hold a folder, but for `/`."""
    with contextlib.suppress(OSError):
        ways = (folder, folder.resolve())
        for line in table.read_text(errors="replace").splitlines():
            fields = line.split()
            if len(fields) < 3 or fields[0].startswith("#"):
                continue
            point = Path(re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), fields[1]))
            if point != point.parent and any(way.is_relative_to(point) for way in ways):
                yield point.resolve(), set("".join(fields[3:4]).split(","))


def _unit_name(point: Path) -> str:
    """Return what `systemd-escape --path --suffix=mount` prints."""
    name = re.sub(rb"^\.|[^\w:./]", lambda byte: b"\\x%02x" % byte[0][0], bytes(point)[1:])
    return f"{name.decode().replace('/', '-')}.mount"

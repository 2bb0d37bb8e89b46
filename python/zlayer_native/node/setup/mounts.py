"""The mounts in /etc/fstab that hold a daemon's folder."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

FSTAB, _MOUNTED = Path("/etc/fstab"), Path("/proc/self/mounts")
#: Options and types of mounts that can fail without stopping a boot.
_LATE = {
    "nofail",
    "noauto",
    "_netdev",
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "ceph",
    "glusterfs",
    "lustre",
}


def missing_mount(folder: Path) -> Path | None:
    """Return a mount point above a folder that is in /etc/fstab but is not mounted."""
    mounted = {point for point, _ in _mounts_above(folder, _MOUNTED)}
    return next((point for point, _ in _mounts_above(folder, FSTAB) if point not in mounted), None)


def late_mount_units(folders: Iterable[Path]) -> list[str]:
    """Return the systemd mount units of these folders that the boot does not wait for."""
    above = (mount for folder in folders for mount in _mounts_above(folder, FSTAB))
    return [*dict.fromkeys(_unit_name(point) for point, options in above if options & _LATE)]


def is_automounted(folder: Path) -> bool:
    """Whether systemd mounts a folder's disk when it is used."""
    return any("x-systemd.automount" in options for _, options in _mounts_above(folder, FSTAB))


def _mounts_above(folder: Path, table: Path) -> Iterator[tuple[Path, set[str]]]:
    """Yield a table's mounts that contain a folder, except `/`, with their type and options."""
    with contextlib.suppress(OSError):
        paths = (folder, folder.resolve())
        for line in table.read_text(errors="replace").splitlines():
            fields = line.split()
            if len(fields) < 3 or fields[0].startswith("#"):
                continue
            point = Path(re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), fields[1]))
            if point != point.parent and any(path.is_relative_to(point) for path in paths):
                yield point.resolve(), set(",".join(fields[2:4]).split(","))


def _unit_name(point: Path) -> str:
    """Return what `systemd-escape --path --suffix=mount` prints."""
    name = re.sub(rb"^\.|[^\w:./]", lambda byte: b"\\x%02x" % byte[0][0], bytes(point)[1:])
    return f"{name.decode().replace('/', '-')}.mount"

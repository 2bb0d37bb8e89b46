"""The mounts that should hold a daemon's folder, and those that do."""

import contextlib
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from zlayer_native.system.files import presence
from zlayer_native.system.files.mount_points import OWN_MOUNTS, Mount, read_mounts

FSTAB, UNITS = Path("/etc/fstab"), Path("/etc/systemd/system")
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
    """Return a mount point above a folder that fstab or a unit names, but that is not mounted."""
    expected = [point for point, _ in _mounts_above(folder)]
    with contextlib.suppress(OSError):
        real = folder.resolve()
        expected += [path for path in (real, *real.parents[:-1]) if _has_unit(path)]
    mounted = mounted_above(folder)
    return next((point for point in expected if point not in mounted), None)


def mounted_above(folder: Path) -> set[Path]:
    """Return the mount points that hold a folder, or the link to it, except `/`."""
    paths = {os.path.realpath(path) for path in (folder, *folder.parents)}
    above = [
        mount
        for mount in read_mounts(OWN_MOUNTS)
        if any(Path(path).is_relative_to(mount.point) for path in paths)
    ]
    return {
        mount.point
        for mount in above
        if mount.point != mount.point.parent and not _is_bound_to_itself(mount, above)
    }


def _is_bound_to_itself(mount: Mount, others: Sequence[Mount]) -> bool:
    """Whether a mount shows only what was there anyway, as those of `ReadWritePaths=` do."""
    return any(
        other.point in mount.point.parents
        and (other.device, other.options) == (mount.device, mount.options)
        and other.root / mount.point.relative_to(other.point) == mount.root
        for other in others
    )


def _has_unit(point: Path) -> bool:
    return point != point.parent and presence.is_file(UNITS / _unit_name(point))


def late_mount_units(folders: Iterable[Path]) -> list[str]:
    """Return the systemd mount units of these folders that the boot does not wait for."""
    above = (mount for folder in folders for mount in _mounts_above(folder))
    return [*dict.fromkeys(_unit_name(point) for point, options in above if options & _LATE)]


def is_automounted(folder: Path) -> bool:
    """Whether systemd mounts a folder's disk when it is used."""
    return any("x-systemd.automount" in options for _, options in _mounts_above(folder))


def _mounts_above(folder: Path) -> Iterator[tuple[Path, set[str]]]:
    """Yield fstab's mounts that contain a folder, except `/`, with their type and options."""
    with contextlib.suppress(OSError):
        paths = (folder, folder.resolve())
        for line in FSTAB.read_text(errors="replace").splitlines():
            fields = line.split()
            if len(fields) < 3 or fields[0].startswith("#") or fields[0] == fields[1]:
                continue
            point = Path(re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), fields[1]))
            if point != point.parent and any(path.is_relative_to(point) for path in paths):
                yield point.resolve(), set(",".join(fields[2:4]).split(","))


def _unit_name(point: Path) -> str:
    """Return what `systemd-escape --path --suffix=mount` prints."""
    name = re.sub(rb"^\.|[^\w:./]", lambda byte: b"\\x%02x" % byte[0][0], bytes(point)[1:])
    return f"{name.decode().replace('/', '-')}.mount"

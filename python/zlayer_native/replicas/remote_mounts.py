"""Detects paths on a file system that may hang, without accessing that file system."""

from pathlib import Path

from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import LINKS_MAX
from zlayer_native.system.files.mount_points import Mount, read_mounts

#: File system types that don't depend on another machine or on a process.
_LOCAL = {"btrfs", "ext2", "ext3", "ext4", "f2fs", "overlay", "rootfs", "tmpfs", "xfs", "zfs"}


class RemoteMounts:
    """A snapshot of this machine's mounts."""

    def __init__(self) -> None:
        self._mounts = {mount.point: mount for mount in read_mounts()}

    def is_apart(self, path: str, folder: Path) -> bool:
        """Whether `path` is on a remote file system that holds neither `folder` nor its parents."""
        shared = {mount.device for mount in self._enclosing_mounts(folder)}
        current = Path(path)
        for _ in range(LINKS_MAX):
            for mount in self._enclosing_mounts(current)[:1]:
                if mount.kind not in _LOCAL and mount.device not in shared:
                    return True
            try:
                link = next(
                    part
                    for part in (*reversed(current.parents), current)
                    if presence.is_symlink(part)
                )
                base, target = link.parent, link.readlink()
            except StopIteration, OSError:
                break
            while target.parts[:1] == ("..",):
                base, target = base.parent, Path(*target.parts[1:])
            current = base / target / current.relative_to(link)
        return False

    def _enclosing_mounts(self, path: Path) -> list[Mount]:
        """Return the mounts at and above a path, the innermost first."""
        return [self._mounts[part] for part in (path, *path.parents) if part in self._mounts]

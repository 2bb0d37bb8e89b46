"""Whether a folder's contents survive a restart of the machine or the container."""

from pathlib import Path

from zlayer_native.system.files.mount_points import OWN_MOUNTS, read_mounts

#: Types of file systems, and what becomes of their contents.
_VOLATILE = {
    "tmpfs": "it is in memory (tmpfs), and lost when the machine restarts",
    "ramfs": "it is in memory (ramfs), and lost when the machine restarts",
    "overlay": "it is in the container's own layer (overlay), and lost with the container",
}


def why_ephemeral(folder: Path, mounts: Path = OWN_MOUNTS) -> str | None:
    """Return why a folder's contents will be lost, or None if they seem to be durable.

    Args:
        folder: the folder, which need not exist yet.
        mounts: the table of mounts.
    """
    kind = _file_system(folder.resolve(), mounts)
    return _VOLATILE.get(kind)


def _file_system(folder: Path, mounts: Path) -> str:
    """Return the type of the file system that holds a folder; empty if it is not known."""
    kind, depth = "", -1
    for mount in read_mounts(mounts):
        # Of two mounts at the same point, the later one hides the other.
        if folder.is_relative_to(mount.point) and len(mount.point.parts) >= depth:
            kind, depth = mount.kind, len(mount.point.parts)
    return kind

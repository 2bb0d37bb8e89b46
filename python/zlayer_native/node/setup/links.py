"""Symlink-safe file operations for root, on paths that other accounts may partly own.

Links owned by root are resolved once. The result is opened through a `Folder`, which follows no
links, so a link planted in the meantime is rejected too.
"""

import contextlib
import os
import stat
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import LINKS_MAX, Folder


def without_links(path: Path) -> Path:
    """Resolve the links in a path, which need not exist.

    Raises:
        ConfigError: the path has a link owned by another account, or a link loop.
    """
    resolved = Path("/")
    remaining = [*reversed(path.absolute().parts)]
    links = 0
    while remaining:
        if (part := remaining.pop()) == "..":
            resolved = resolved.parent
        elif (target := _target(resolved / part)) is None:
            resolved /= part
        elif (links := links + 1) > LINKS_MAX:
            raise ConfigError(f"{path}: its links lead in a circle")
        else:
            remaining += reversed(target.parts)
    return resolved


def _target(path: Path) -> Path | None:
    """Return the target of a link, or None for anything else."""
    with contextlib.suppress(OSError), Folder(path.parent) as parent:
        # Use one descriptor, so that the owner and the target belong to the same link.
        descriptor = os.open(path.name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent.fd)
        try:
            status = os.fstat(descriptor)
            if not stat.S_ISLNK(status.st_mode):
                return None
            if status.st_uid in (0, os.geteuid()):
                return Path(os.readlink("", dir_fd=descriptor))
        finally:
            os.close(descriptor)
        raise ConfigError(
            f"{path} is a link of another account, which a set-up does not follow: name its"
            " target instead, or give the link to root with `chown -h`"
        )
    return None


def make_public_folder(folder: Path) -> None:
    """Make a folder and those above it so that every account can enter, whatever the umask."""
    folder = without_links(folder)
    for path in reversed([folder, *folder.parents]):
        if not presence.lexists(path):
            ensure_folder(path, 0o755)


def ensure_folder(folder: Path, mode: int, owner: tuple[int, int] = (-1, -1)) -> None:
    """Make a folder unless it exists, and set its mode and owner. No link is followed."""
    with Folder(folder.parent) as parent:
        with contextlib.suppress(FileExistsError):
            os.mkdir(folder.name, mode, dir_fd=parent.fd)
        descriptor = parent.open(folder.name, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fchmod(descriptor, mode)
        os.fchown(descriptor, *owner)
    finally:
        os.close(descriptor)


def delete(path: Path) -> None:
    """Delete a file or a folder, if it exists."""
    path = without_links(path)
    with contextlib.suppress(FileNotFoundError), Folder(path.parent) as parent:
        parent.delete(path.name)

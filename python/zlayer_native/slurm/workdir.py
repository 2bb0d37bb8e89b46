"""The folder in which a script starts."""

import contextlib
import os
import posixpath
from pathlib import Path


def absolute(current: str, path: str) -> str:
    """Join two paths. `normpath` is not used, since it resolves `link/..` to the wrong folder."""
    parts = posixpath.join(current, path).split("/")
    return "/" + "/".join(part for part in parts if part not in ("", "."))


def without_users_links(folder: str) -> str:
    """Resolve a path that contains a user's symbolic link, such as `~/scratch`.

    Workers do not follow such links for a project's jobs.

    A path with only the system's links stays, since those may lead elsewhere on each node.
    """
    path = Path(folder)
    with contextlib.suppress(OSError, ValueError):  # The nodes may have what this machine lacks.
        if os.name == "posix" and any(map(_is_users_link, (path, *path.parents))):
            return os.path.realpath(path)
    return folder


def _is_users_link(path: Path) -> bool:
    if not path.is_symlink():
        return False
    return bool(path.lstat().st_uid) or any(
        folder.stat().st_uid or os.access(folder, os.W_OK) for folder in path.parents[:-1]
    )

"""Checks whether a path exists, and raises `OSError` if that can't be determined.

From Python 3.14, `Path.exists` and the like return False after any error. A file behind a failing
disk or a closed folder then looks absent, and the caller may replace it or start afresh.
"""

from __future__ import annotations

import errno
import stat
from pathlib import Path

_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    """Whether the path exists. A link counts only if its target does."""
    return _mode(path) is not None


def is_dir(path: Path) -> bool:
    """Whether the path is a folder, or a link to a folder."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    """Whether the path is a regular file, or a link to such a file."""
    return stat.S_ISREG(_mode(path) or 0)


def is_symlink(path: Path) -> bool:
    """Whether the path is a symbolic link."""
    return stat.S_ISLNK(_mode(path, follow_symlinks=False) or 0)


def _mode(path: Path, *, follow_symlinks: bool = True) -> int | None:
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except ValueError:  # No file can have this name.
        return None
    except OSError as error:
        if error.errno in _ABSENT:
            return None
        raise

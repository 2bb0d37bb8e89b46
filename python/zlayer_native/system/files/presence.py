"""Checks whether a path exists, and raises `OSError` if that can't be determined.

After any error, `os.path.lexists` returns False, as does `Path.exists`, and
`Path.glob` finds nothing. A file behind a failing disk or a closed folder then looks absent, and
the caller may replace it or start afresh.
"""

import errno
import stat
from fnmatch import fnmatchcase
from pathlib import Path

_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    """Whether the path exists. A link counts only if its target does."""
    return _mode(path) is not None


def lexists(path: Path) -> bool:
    """Whether the path exists. A link counts even if its target does not exist."""
    return _mode(path, follow_symlinks=False) is not None


def is_dir(path: Path) -> bool:
    """Whether the path is a folder, or a link to a folder."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    """Whether the path is a regular file, or a link to such a file."""
    return stat.S_ISREG(_mode(path) or 0)


def is_symlink(path: Path) -> bool:
    """Whether the path is a symbolic link."""
    return stat.S_ISLNK(_mode(path, follow_symlinks=False) or 0)


def matching(folder: Path, pattern: str) -> list[Path]:
    """Return the folder's entries whose names match a glob pattern; none if there is no folder."""
    try:
        return [path for path in folder.iterdir() if fnmatchcase(path.name, pattern)]
    except OSError as error:
        if error.errno in _ABSENT:
            return []
        raise


def _mode(path: Path, *, follow_symlinks: bool = True) -> int | None:
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except ValueError:  # No file can have this name.
        return None
    except OSError as error:
        if error.errno in _ABSENT:
            return None
        raise

"""The Linux modes and link targets for files from Windows."""

import stat
from pathlib import PureWindowsPath

#: How scripts and Linux programs begin.
_PROGRAMS = (b"#!", b"\x7fELF")


def linux_mode(path: str, mode: int) -> int:
    """Return a mode by the file's kind and first bytes; raises `OSError`."""
    if not stat.S_ISREG(mode):
        return stat.S_IFMT(mode) | 0o755
    with open(path, "rb") as file:  # noqa: PTH123
        return stat.S_IFREG | (0o755 if file.read(4).startswith(_PROGRAMS) else 0o644)


def linux_target(target: str) -> str:
    """Return a link's target with slashes. One with a drive becomes absolute."""
    path = PureWindowsPath(target)
    root = "/" if path.drive else ""
    return target and root + path.as_posix()

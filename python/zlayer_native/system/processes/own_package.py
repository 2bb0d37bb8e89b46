"""Lets a daemon keep running the code that it started with after pip replaces the package.

A daemon imports many modules at their first use, and runs parts of the package as helper programs.
Both would mix two releases. So `keep` writes the package into an unnamed file, which costs no
memory and disappears with the process. Once the installation has changed, that file is unpacked,
and imports and helpers use the copy.
"""

import atexit
import contextlib
import marshal
import os
import shutil
import sys
import threading
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from typing import BinaryIO

from zlayer_native.system.files.deletion import try_delete_tree
from zlayer_native.system.log import get_logger

_NAME = __name__.partition(".")[0]
#: The installed package's folder. Use it instead of `__file__`, which for a module imported after
#: an upgrade points into the saved copy of the package.
FOLDER = Path(__file__).absolute().parents[2]
#: With `O_DIRECTORY`, this is `os.O_TMPFILE`, which a Python built for an old C library lacks.
_O_TMPFILE = 0o20000000

_log = get_logger(__name__)


class KeptPackage:
    """A snapshot of a package's files, which is also the import finder for its modules.

    Args:
        installed: the package's folder.
        copy: where to unpack the files if that becomes necessary.

    Raises:
        OSError: there is no space for the files.
    """

    def __init__(self, installed: Path, copy: Path) -> None:
        self._installed, self._copy = installed, copy
        self._stamp = self._read_stamp()
        self._lock = threading.Lock()
        self._is_unpacked = False
        with contextlib.ExitStack() as files:
            self._archive = files.enter_context(_unnamed_file())
            #: Open files of the shared libraries, by name. They are too large to archive, and an
            #: open file stays readable after its deletion.
            self._libraries: dict[str, BinaryIO] = {}
            for name in _files_to_save(str(installed)):
                if name.endswith(".so"):
                    self._libraries[name] = files.enter_context((installed / name).open("rb"))
                    continue
                with open(f"{installed}/{name}", "rb", buffering=0) as file:  # noqa: PTH123 - faster
                    marshal.dump((name, file.read()), self._archive)
            marshal.dump(("", b""), self._archive)
            self._archive.flush()
            self._files = files.pop_all()

    def _read_stamp(self) -> tuple[int, int] | None:
        """Return the inode and mtime of `__init__.py`, which change with every reinstallation."""
        try:
            status = (self._installed / "__init__.py").stat()
        except OSError:
            return None
        return status.st_ino, status.st_mtime_ns

    def is_replaced(self) -> bool:
        """Whether the package has been removed or installed again."""
        return self._is_unpacked or self._read_stamp() != self._stamp

    def current(self, path: Path) -> Path:
        """Return the path of an installed file or folder, in the version from the daemon's start.

        Raises:
            OSError: the package has been replaced, and the copy can't be written.
        """
        if not (path.is_relative_to(self._installed) and self.is_replaced()):
            return path
        with self._lock:
            if not self._is_unpacked:
                self._unpack()
        return self._copy / self._installed.name / path.relative_to(self._installed)

    def _unpack(self) -> None:
        try_delete_tree(self._copy)  # Left by a killed daemon.
        folder = self._copy / self._installed.name
        try:
            self._copy.mkdir(0o700, parents=True)
            self._archive.seek(0)
            while (entry := marshal.load(self._archive))[0]:  # noqa: S302 - written above
                (folder / entry[0]).parent.mkdir(parents=True, exist_ok=True)
                (folder / entry[0]).write_bytes(entry[1])
            for name, library in self._libraries.items():
                library.seek(0)
                with (folder / name).open("wb") as target:
                    shutil.copyfileobj(library, target)
        except OSError as error:
            try_delete_tree(self._copy)
            raise OSError(
                error.errno,
                f"restart this daemon: its package has been replaced, and the running version"
                f" can't be copied to {self._copy} ({error.strerror})",
            ) from error
        self._is_unpacked = True
        _log.warning(
            "the package has been replaced; this daemon runs the former one until it is restarted"
        )

    def find_spec(self, name: str, path: Sequence[str] | None, *_: object) -> ModuleSpec | None:
        """Once the package has been replaced, find its modules in the snapshot of the old version.

        Returns None for all other imports, which leaves them to Python's own finders.
        """
        if path is None or not name.startswith(f"{self._installed.name}."):
            return None
        if not self.is_replaced():
            return None
        return PathFinder.find_spec(
            name, [str(self.current(Path(entry).absolute())) for entry in path]
        )

    def close(self) -> None:
        """Delete the copy, and close the files."""
        self._files.close()
        if self._is_unpacked:
            try_delete_tree(self._copy)


def _files_to_save(folder: str, prefix: str = "") -> Iterator[str]:
    """Yield the files to save. The guard is left out: a newer guard works with older daemons."""
    with os.scandir(f"{folder}/{prefix}") as entries:
        for entry in entries:
            if entry.name in ("__pycache__", "zlayer-guard"):
                continue
            if entry.is_dir():
                yield from _files_to_save(folder, f"{prefix}{entry.name}/")
            else:
                yield prefix + entry.name


def _unnamed_file() -> BinaryIO:
    flags = _O_TMPFILE | os.O_DIRECTORY | os.O_RDWR
    try:
        # Not /tmp, which is often in memory.
        descriptor = os.open("/var/tmp", flags, 0o600)  # noqa: S108 - no name
    except OSError:  # A container's root may be read-only.
        descriptor = os.open("/dev/shm", flags, 0o600)  # noqa: S108
    return os.fdopen(descriptor, "r+b")


_kept: KeptPackage | None = None


def keep(copy: Path) -> None:
    """Keep this process's package for the rest of its life.

    Args:
        copy: a folder for this daemon only, which is created if the package is replaced.
    """
    global _kept
    if _kept is not None:
        return
    try:
        _kept = KeptPackage(FOLDER, copy.absolute())
    except OSError as error:
        _log.warning("restart this daemon as soon as its package is upgraded", why=str(error))
        return
    sys.meta_path.insert(0, _kept)
    atexit.register(_kept.close)


def is_replaced() -> bool:
    """Whether a restart would run another installation than this daemon does."""
    return _kept is not None and _kept.is_replaced()


def current(path: Path) -> Path:
    """Return the path of a package file in this process's version; see `KeptPackage.current`."""
    return path if _kept is None else _kept.current(path)


def search_path() -> list[str]:
    """Return the `sys.path` with which a helper program imports this process's version."""
    first = [str(current(FOLDER).parent)] if is_replaced() else []
    return first + [os.path.abspath(path) for path in sys.path]  # noqa: PTH100 - "" is a path too

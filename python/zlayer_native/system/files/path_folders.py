"""Folders of the caller's own machine, on any system."""

import contextlib
import errno
import os
import stat
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
lazy import shutil

from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import Entry, Folder, LinkRefused, MountInside, parts_of
from zlayer_native.system.windows.names import why_not_here


def local_folder(path: str | Path) -> Folder:
    """Open a folder whose path only this account can change, following its links."""
    return Folder.own(path) if sys.platform == "linux" else PathFolder.own(path)


class PathFolder(Folder):
    """A `Folder` that uses paths, since Windows has no descriptors of folders.

    It refuses the links that it finds, but not one that is made between that check and the use. So
    it is for a user's own files, never for a folder that a replica can change.
    """

    def __init__(self, path: str | Path) -> None:
        self.path = Path(path).absolute()
        if not stat.S_ISDIR(self.path.stat().st_mode):
            raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), str(self.path))

    def close(self) -> None:
        """Do nothing: nothing is open."""

    def folder(self, name: str | Path) -> Folder:
        """Open a folder below this one."""
        return PathFolder(self._without_links(parts_of(str(name))))

    def open(self, name: str | Path, flags: int, mode: int = 0o600) -> int:
        """Return a new descriptor of a file, like `os.open`."""
        path = self._without_links(parts_of(str(name)))
        return os.open(path, flags | getattr(os, "O_BINARY", 0), mode)

    @contextlib.contextmanager
    def at(self, name: str | Path) -> Iterator[tuple[None, str]]:
        """Yield None for `dir_fd`, and the full path of a name."""
        *above, base = parts_of(str(name)) or [""]
        yield None, str(self._without_links(above) / _check_name(base))

    def children(self, name: str | Path = "") -> dict[str, bool]:
        """Return the names in a folder, each with whether it is a folder itself."""
        with os.scandir(self._without_links(parts_of(str(name)))) as listed:
            return {entry.name: entry.is_dir(follow_symlinks=False) for entry in listed}

    def names(self, name: str | Path = "") -> list[str]:
        """Return the sorted names in a folder."""
        return sorted(self.children(name))

    def mounts(self, name: str | Path = "") -> list[str]:
        """Return the names of the mount points at or below a folder."""
        names = [str(name) or ".", *(entry.name for entry in self.walk(name, on_error=_ignore))]
        return [inner for inner in names if os.path.ismount(self.path / inner)]

    def walk(
        self,
        name: str | Path = "",
        *,
        folders_last: bool = False,
        crosses_mounts: bool = True,
        enters: Callable[[Entry], bool] = lambda _: True,
        on_error: Callable[[str, OSError], object] | None = None,
    ) -> Iterator[Entry]:
        """Yield everything below a folder, as `Folder.walk` does."""

        def below(folder: str) -> list[str]:
            return [f"{folder}/{base}".lstrip("/") for base in reversed(self.names(folder))]

        pending: list[str | Entry] = [*below("/".join(parts_of(str(name))))]
        while pending:
            if isinstance(inner := pending.pop(), Entry):
                yield inner
                continue
            try:
                path = self.path / _check_name(inner)
                if not crosses_mounts and os.path.ismount(path):
                    raise MountInside(path)
                entry = Entry(inner, path.lstat(), None, str(path))
                is_entered = stat.S_ISDIR(entry.status.st_mode) and enters(entry)
                if not (is_entered and folders_last):
                    yield entry
                if is_entered:
                    pending += [entry, *below(inner)] if folders_last else below(inner)
            except FileNotFoundError:
                continue
            except OSError as error:
                if on_error is None:
                    raise
                on_error(inner, error)

    def delete(self, name: str | Path) -> None:
        """Delete a name, if it is there, with all below it, unless a mount is in it."""
        with contextlib.suppress(FileNotFoundError), self.at(name) as (_, path):
            if not stat.S_ISDIR(os.lstat(path).st_mode):
                Path(path).unlink()
            elif mounts := self.mounts(name):
                raise MountInside(self.path / mounts[0])
            else:
                shutil.rmtree(path)  # noqa: TID251 - these systems have no bind mounts

    def _without_links(self, parts: list[str]) -> Path:
        path = self.path
        for part in parts:
            if presence.is_symlink(path := path / _check_name(part)):
                raise LinkRefused(path)
        return path


def _ignore(_name: str, _error: OSError) -> None:
    """Pass over what can't be read."""


def _check_name(name: str) -> str:
    if reason := why_not_here(name):
        raise OSError(errno.EINVAL, reason, name)
    return name

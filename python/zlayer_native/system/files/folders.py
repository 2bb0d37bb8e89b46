"""Safe access to a folder that others can change concurrently, following none of their links.

A `Folder` is an open descriptor, so it stays the same folder whatever happens to its path. Names
are relative to it, and a link anywhere in a name raises `LinkRefused`.

Deleting and changing owners never cross a mount point. Device numbers can't tell a bind mount from
its surroundings, and Linux 5.3 has neither `openat2` nor mount ids in `statx`. So the table of
mounts is read first, and `_is_same_mount` catches a folder that is mounted afterwards.
"""

import contextlib
import errno
import functools
import os
import stat
import struct
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import BinaryIO, NamedTuple, Self
lazy import ctypes

from zlayer_native.system.files.mount_points import mounts_within
from zlayer_native.system.files.open_flags import CLOEXEC, DIRECTORY, NOFOLLOW, NONBLOCK

#: Opens a path without reading it, which needs no permission on its last part.
_PATH = getattr(os, "O_PATH", os.O_RDONLY)
_LISTING = os.O_RDONLY | DIRECTORY | NOFOLLOW
_OPENAT2, _AT_FDCWD, _RESOLVE_NO_SYMLINKS = 437, -100, 0x04
#: Maximum links in one path, as in Linux.
LINKS_MAX = 40


class LinkRefused(OSError):
    """A path has a link that is not followed; `filename` is that link."""

    def __init__(self, link: str | Path, reason: str = "is a link") -> None:
        super().__init__(errno.ELOOP, reason, str(link))

    def __str__(self) -> str:
        return f"{self.filename} {self.strerror}"


class MountInside(OSError):
    """A folder has a mount point that is not crossed; `filename` is that point."""

    def __init__(self, mount: str | Path) -> None:
        super().__init__(errno.EBUSY, f"a file system is mounted at {mount}", str(mount))

    def __str__(self) -> str:
        return str(self.strerror)


class Entry(NamedTuple):
    """A file, folder or link that `Folder.walk` has found."""

    #: Relative to the `Folder`.
    name: str
    status: os.stat_result
    #: The descriptor of the entry's folder, for `dir_fd`; `base` is the entry's name in that
    #: folder. The descriptor is valid until the walk continues.
    parent: int | None
    base: str


class Folder:
    """An open folder. Close it, or use it in a `with`.

    Args:
        path: a path without links; relative to `within`, if that is given.
        within: another folder.

    Raises:
        OSError: the folder can't be opened. All methods raise it too.
    """

    def __init__(self, path: str | Path, within: Folder | None = None) -> None:
        #: Its path when it was opened. Only for messages, as the path may lead elsewhere by now.
        self.path: Path = Path(path).absolute() if within is None else within.path / path
        self.fd = _open(within, str(path if within else self.path), _PATH | DIRECTORY)

    @classmethod
    def own(cls, path: str | Path) -> Self:
        """Open a folder whose path only this account or root can change, following its links."""
        return cls(os.path.realpath(path))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the descriptor."""
        os.close(self.fd)

    def folder(self, name: str | Path) -> Folder:
        """Open a folder below this one."""
        return Folder(name, self)

    def open(self, name: str | Path, flags: int, mode: int = 0o600) -> int:
        """Return a new descriptor, like `os.open`."""
        return _open(self, str(name), flags, mode)

    def read(self, name: str | Path) -> BinaryIO:
        """Open a regular file for reading. A pipe or a device is refused without being opened."""
        with _closing(self.open(name, _PATH | NONBLOCK)) as handle:
            if not stat.S_ISREG(os.fstat(handle).st_mode):
                raise OSError(errno.EINVAL, "Not a regular file", str(self.path / name))
            try:
                readable = os.open(_descriptor_path(handle), os.O_RDONLY | NONBLOCK)
            except OSError as error:
                raise OSError(error.errno, error.strerror, str(self.path / name)) from None
        return os.fdopen(readable, "rb")

    def create(self, name: str | Path, mode: int = 0o600) -> BinaryIO:
        """Open a new file for writing. The name must not exist."""
        return os.fdopen(self.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb")

    @contextlib.contextmanager
    def at(self, name: str | Path) -> Iterator[tuple[int | None, str]]:
        """Yield the `dir_fd` and the last component of a name, for a call that follows no link."""
        *above, base = parts_of(str(name)) or ["."]
        with self.folder("/".join(above)) as parent:
            yield parent.fd, base

    def status(self, name: str | Path = "") -> os.stat_result:
        """Return the status of a name, without following a final link."""
        with self.at(name) as (parent, base):
            return os.lstat(base, dir_fd=parent)

    def target(self, name: str | Path) -> str:
        """Return the target of a link."""
        with self.at(name) as (parent, base):
            return os.readlink(base, dir_fd=parent)

    def names(self, name: str | Path = "") -> list[str]:
        """Return the sorted names in a folder."""
        with _closing(self.open(name, _LISTING)) as listed:
            return sorted(os.listdir(listed))  # noqa: PTH208 - of a descriptor

    def is_empty(self) -> bool:
        """Return whether the folder is empty. This is fast even for a large folder."""
        with _closing(self.open("", _LISTING)) as folder, os.scandir(folder) as listed:
            return next(listed, None) is None

    def children(self, name: str | Path = "") -> dict[str, bool]:
        """Return the names in a folder, each with whether it is a folder itself."""
        with _closing(self.open(name, _LISTING)) as folder, os.scandir(folder) as listed:
            return {entry.name: entry.is_dir(follow_symlinks=False) for entry in listed}

    def mounts(self, name: str | Path = "") -> list[str]:
        """Return the names of the mount points at or below a name; this folder's own is `.`."""
        path = self.path
        with contextlib.suppress(OSError):  # It may have been moved.
            path = Path(_descriptor_path(self.fd)).readlink()
        return [str(mount.relative_to(path)) for mount in mounts_within(path / name)]

    def resolve(self, name: str | Path) -> str:
        """Resolve the links in a name, which need not exist.

        Raises:
            LinkRefused: a link leads out of this folder, or forms a loop.
        """
        resolved: list[str] = []
        remaining = str(name).split("/")[::-1]
        link = str(name)
        links = 0
        while remaining:
            if (part := remaining.pop()) == "..":
                if not resolved:
                    raise LinkRefused(self.path / link, f"leads out of {self.path}")
                resolved.pop()
            elif part not in ("", "."):
                try:
                    target = Path(self.target("/".join([*resolved, part])))
                except OSError:
                    resolved.append(part)
                    continue
                link = "/".join([*resolved, part])
                links += 1
                if links > LINKS_MAX:
                    raise LinkRefused(self.path / link, "leads in a circle")
                if target.is_relative_to(self.path):
                    resolved, target = [], target.relative_to(self.path)
                elif target.is_absolute():
                    raise LinkRefused(self.path / link, f"leads out of {self.path}")
                remaining += target.parts[::-1]
        return "/".join(resolved)

    def walk(
        self,
        name: str | Path = "",
        *,
        folders_last: bool = False,
        crosses_mounts: bool = True,
        enters: Callable[[Entry], bool] = lambda _: True,
        on_error: Callable[[str, OSError], object] | None = None,
    ) -> Iterator[Entry]:
        """Yield everything below a folder, recursively and sorted by name.

        Args:
            name: the folder to walk.
            folders_last: whether a folder is yielded after its contents.
            crosses_mounts: if false, each mount point is the error `MountInside`.
            enters: decides for each folder whether it is entered.
            on_error: called with the name and the error of each unreadable entry; by default the
                error is raised. Entries that were removed meanwhile are skipped.
        """
        prefix = "".join(f"{part}/" for part in parts_of(str(name)))
        above: list[tuple[list[str], os.stat_result, str, os.stat_result]] = []
        mounts = () if crosses_mounts else {*self.mounts(name)}
        current = self.open(name, _LISTING)  # The only descriptor, however deep the folders are.
        try:
            if not (crosses_mounts or _is_same_mount(self.fd, current)):
                raise MountInside(self.path / name)
            remaining = _names_in_reverse(current)
            while remaining or above:
                if not remaining:
                    remaining, outer, base, status = above.pop()
                    current, inner = os.open("..", _LISTING, dir_fd=current), current
                    os.close(inner)
                    prefix = prefix[: -len(base) - 1]
                    if not os.path.samestat(os.fstat(current), outer):
                        moved = str(self.path / prefix / base)
                        raise OSError(errno.ESTALE, "Moved while it was read", moved)
                    if folders_last:
                        yield Entry(prefix + base, status, current, base)
                    continue
                base = remaining.pop()
                try:
                    if prefix + base in mounts:
                        raise MountInside(self.path / prefix / base)
                    entry = Entry(prefix + base, os.lstat(base, dir_fd=current), current, base)
                    is_entered = stat.S_ISDIR(entry.status.st_mode) and enters(entry)
                    if not (is_entered and folders_last):
                        yield entry
                    if is_entered:
                        with _closing(os.open(base, _LISTING, dir_fd=current)) as inner:
                            if not (crosses_mounts or _is_same_mount(current, inner)):
                                raise MountInside(self.path / prefix / base)
                            # The walk must be able to return through `..`.
                            os.lstat("..", dir_fd=inner)
                            names = _names_in_reverse(inner)
                            above.append((remaining, os.fstat(current), base, entry.status))
                            os.dup2(inner, current, inheritable=False)
                        remaining, prefix = names, f"{prefix}{base}/"
                except FileNotFoundError:
                    continue
                except OSError as error:
                    error.filename = str(self.path / prefix / base)
                    if on_error is None:
                        raise
                    on_error(prefix + base, error)
        finally:
            os.close(current)

    def delete(self, name: str | Path) -> None:
        """Delete a name, if it exists, and everything below it, including read-only folders.

        Raises:
            MountInside: a file system is mounted at, below or on the way to the name. Nothing was
                deleted, unless it was mounted during this call.
        """
        with contextlib.suppress(FileNotFoundError), self.at(name) as (parent, base):
            if not _is_same_mount(self.fd, parent):
                raise MountInside((self.path / name).parent)
            try:
                self._remove(name, parent, base)
            except OSError as error:
                if error.errno not in (errno.ENOTEMPTY, errno.EEXIST):
                    raise
            else:
                return
            if mounts := self.mounts(name):
                raise MountInside(self.path / mounts[0])
            _unlock(Entry(str(name), os.lstat(base, dir_fd=parent), parent, base))
            for entry in self.walk(name, folders_last=True, crosses_mounts=False, enters=_unlock):
                self._remove(entry.name, entry.parent, entry.base)
            self._remove(name, parent, base)

    def _remove(self, name: str | Path, parent: int | None, base: str) -> None:
        """Remove a file or an empty folder. Linux refuses a mount point without entering it."""
        try:
            try:
                os.unlink(base, dir_fd=parent)
            except IsADirectoryError:
                os.rmdir(base, dir_fd=parent)
        except FileNotFoundError:
            return
        except OSError as error:
            if error.errno == errno.EBUSY:
                raise MountInside(self.path / name) from None
            raise

    def give(self, uid: int, gid: int, *, only_owners_files: bool = False) -> None:
        """Recursively change the owner of this folder, skipping mount points.

        A file with several hard links may also be linked from outside the folder, so it is changed
        only if it belongs to the folder's current owner. With `only_owners_files`, that rule
        applies to all files. The folder itself is changed last, so that an interrupted call can be
        detected.
        """
        if sys.platform == "win32":
            raise NotImplementedError
        former = os.fstat(self.fd).st_uid
        for entry in self.walk(folders_last=True, crosses_mounts=False, on_error=_skip_mount):
            with (
                contextlib.suppress(FileNotFoundError),
                _closing(os.open(entry.base, _PATH | NOFOLLOW, dir_fd=entry.parent)) as opened,
            ):
                status = os.fstat(opened)
                has_one_name = stat.S_ISDIR(status.st_mode) or status.st_nlink == 1
                if status.st_uid == former or (has_one_name and not only_owners_files):
                    os.chown(_descriptor_path(opened), uid, gid)
        os.chown(_descriptor_path(self.fd), uid, gid)


def _is_same_mount(first: int, second: int | None) -> bool:
    """Return whether two open folders are on the same mount.

    Renaming `.` always fails, but Linux checks the mounts first and reports a difference as EXDEV.
    """
    try:
        os.rename(".", ".", src_dir_fd=first, dst_dir_fd=second)
    except OSError as error:
        if error.errno not in (errno.EXDEV, errno.EBUSY):
            raise
        return error.errno == errno.EBUSY
    return True


def _skip_mount(_name: str, error: OSError) -> None:
    if not isinstance(error, MountInside):
        raise error


def _descriptor_path(descriptor: int) -> str:
    """Return a path of exactly the file that is open, for calls that refuse `O_PATH`."""
    return f"/proc/self/fd/{descriptor}" if sys.platform == "linux" else f"/dev/fd/{descriptor}"


@contextlib.contextmanager
def _closing(descriptor: int) -> Iterator[int]:
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _names_in_reverse(folder: int) -> list[str]:
    return sorted(os.listdir(folder), reverse=True)


def _unlock(entry: Entry) -> bool:
    if entry.status.st_mode & stat.S_IRWXU != stat.S_IRWXU:
        flags = _PATH | DIRECTORY | NOFOLLOW
        with (
            contextlib.suppress(OSError),
            _closing(os.open(entry.base, flags, dir_fd=entry.parent)) as folder,
        ):
            Path(_descriptor_path(folder)).chmod(0o700)
    return True


def parts_of(name: str) -> list[str]:
    """Split a name; raise `OSError` unless it stays within its folder."""
    parts = [part for part in name.split("/") if part not in ("", ".")]
    if name.startswith("/") or ".." in parts or "\0" in name:
        raise OSError(errno.EINVAL, "Not a name within the folder", name)
    return parts


def _open(within: Folder | None, name: str, flags: int, mode: int = 0) -> int:
    """Open a name in a folder, or else an absolute path."""
    parts = parts_of(name if within else name.lstrip("/")) or ["."]
    if within is None:
        parts[0] = f"/{parts[0]}"
    start = within.fd if within else None
    mode = mode if flags & os.O_CREAT else 0
    if flags & _PATH:
        flags &= ~NONBLOCK
    if (descriptor := _openat2(start, "/".join(parts), flags & ~NOFOLLOW, mode)) >= 0:
        return descriptor
    # Open one component at a time. Linux before 5.6 has no openat2, and after any other error this
    # finds the component that failed.
    shown = within.path if within else Path()
    with contextlib.ExitStack() as opened:
        for part in parts[:-1]:
            start = _open_part(start, part, _PATH | DIRECTORY, 0, shown := shown / part)
            opened.close()
            opened.callback(os.close, start)
        return _open_part(start, parts[-1], flags, mode, shown / parts[-1])


def _open_part(parent: int | None, part: str, flags: int, mode: int, shown: Path) -> int:
    try:
        descriptor = os.open(part, flags | NOFOLLOW, mode, dir_fd=parent)
    except OSError as error:
        is_link = False
        with contextlib.suppress(OSError):
            is_link = stat.S_ISLNK(os.lstat(part, dir_fd=parent).st_mode)
        if not is_link or isinstance(error, FileExistsError):
            raise OSError(error.errno, error.strerror, str(shown)) from None
        raise LinkRefused(shown) from None
    if stat.S_ISLNK(os.fstat(descriptor).st_mode):  # `O_PATH` opens the link itself.
        os.close(descriptor)
        raise LinkRefused(shown)
    return descriptor


def _openat2(start: int | None, name: str, flags: int, mode: int) -> int:
    """Return the descriptor that `openat2` gives, or -1."""
    if (call := _system_call()) is None:
        return -1
    how = struct.pack("QQQ", flags | CLOEXEC, mode, _RESOLVE_NO_SYMLINKS)
    return call(_OPENAT2, _AT_FDCWD if start is None else start, os.fsencode(name), how, len(how))


@functools.cache
def _system_call() -> Callable[..., int] | None:
    with contextlib.suppress(ImportError, OSError):
        number, text = ctypes.c_long, ctypes.c_char_p
        prototype = ctypes.CFUNCTYPE(number, number, number, text, text, number)
        return prototype(("syscall", ctypes.CDLL(None))) if sys.platform == "linux" else None
    return None

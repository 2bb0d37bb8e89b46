"""Files as a tar archive, and back. Neither way lets a link or a `..` lead outside."""

from __future__ import annotations

import contextlib
import filecmp
import glob
import os
import stat
import tarfile
import tempfile
from collections.abc import Callable, Container, Iterable, Iterator
from pathlib import Path, PurePosixPath
from typing import IO

from zlayer_native.errors import Refused

_CHUNK_BYTES = 512 << 10
#: Most files, folders and links of an archive.
ENTRIES_MAX = 1_000_000
END = bytes(2 * tarfile.BLOCKSIZE)
#: In place of the owner's name: a file that a task has left as its artifact had it.
_UNCHANGED = "zlayer:unchanged"


def _refused(why: str) -> Refused:
    return Refused(why, code="invalid")


def matches(root: Path, pattern: str) -> list[str]:
    """Return the names in a folder that a name or a pattern stands for."""
    if (root / pattern).exists():
        return [os.path.normpath(pattern)]
    if glob.escape(pattern) == pattern:
        return []
    found = glob.glob(pattern, root_dir=root, recursive=True, include_hidden=True)  # noqa: PTH207
    return [os.path.normpath(name) for name in found if os.path.lexists(root / name)]


@contextlib.contextmanager
def _collecting(refusals: list[str] | None) -> Iterator[None]:
    try:
        yield
    except Refused as error:
        if refusals is None:
            raise
        refusals.append(str(error))


def entries(
    root: Path, names: Iterable[str], refusals: list[str] | None = None
) -> dict[str, os.stat_result]:
    """List what has these names in a folder, with all that is below; `""` is the folder itself.

    Sockets, pipes and devices are left out. With `refusals`, so is a link that leads outside, and
    its error is appended there instead of being raised.

    Raises:
        Refused: a link leads outside the folder, or there are too many.
    """
    found: dict[str, os.stat_result] = {}
    links: set[Path] = set()
    root, waiting = root.resolve(), []
    for name in sorted(names, reverse=True):
        with _collecting(refusals):
            if not (root / name).resolve().is_relative_to(root):
                raise _refused(
                    f"{name} is a link that leads outside {root}: copy the file in its place"
                )
            waiting.append(name)
    while waiting:
        mode = (facts := (path := root / (name := waiting.pop())).lstat()).st_mode
        if stat.S_ISDIR(mode):
            waiting += sorted((str(Path(name, one.name)) for one in path.iterdir()), reverse=True)
        elif stat.S_ISLNK(mode):
            links.add(Path(name))
            with _collecting(refusals):
                _check_link(root, path, name)
                found[name] = facts
        if stat.S_ISDIR(mode) or stat.S_ISREG(mode):
            found[name] = facts
        if len(found) > ENTRIES_MAX:
            raise _refused(f"{root} has more than {ENTRIES_MAX} files: pack them with tar first")
    if not links:
        return found
    # A link that is listed stands for what is below it.
    return {name: facts for name, facts in found.items() if links.isdisjoint(Path(name).parents)}


def _check_link(root: Path, link: Path, name: str) -> None:
    target = link.readlink()
    if target.is_absolute() or not Path(os.path.realpath(link)).is_relative_to(root):
        raise _refused(
            f"{name} is a link to {target}, which is absolute or outside of what is copied: leave"
            " it out, or pack the folder with tar first"
        )


def pack(
    root: Path, found: dict[str, os.stat_result], prefix: str = "", unchanged: Container[str] = ()
) -> Iterator[bytes]:
    """Yield the archive of these entries, without its `END`. `unpack` returns the `unchanged`.

    Raises:
        Refused: a file became shorter while it was read.
    """
    root = root.resolve()
    for name, facts in found.items():
        member = tarfile.TarInfo(str(Path(prefix, name)))
        member.mode, member.mtime = facts.st_mode & 0o777, int(facts.st_mtime)
        if stat.S_ISDIR(facts.st_mode):
            member.type = tarfile.DIRTYPE
        elif stat.S_ISLNK(facts.st_mode):
            member.type, member.linkname = tarfile.SYMTYPE, str((root / name).readlink())
        else:
            member.size, member.uname = facts.st_size, _UNCHANGED * (name in unchanged)
        yield member.tobuf(tarfile.GNU_FORMAT)
        if left := member.size:
            with (root / name).open("rb") as file:
                while left and (chunk := file.read(min(left, _CHUNK_BYTES))):
                    left -= len(chunk)
                    yield chunk
            if left:
                raise _refused(f"{root / name} became shorter while it was read: try again")
            yield bytes(-member.size % tarfile.BLOCKSIZE)


@contextlib.contextmanager
def staging(folder: Path) -> Iterator[Path]:
    """Provide a new folder within another, from which whole files are moved to their names."""
    try:
        with tempfile.TemporaryDirectory(prefix=".zlayer-", dir=folder) as made:
            yield Path(made).resolve()
    except OSError as error:
        raise Refused(f"can't write to {folder}: {error.strerror}", code="failed") from None


def unpack(
    file: IO[bytes], folder: Path, root: Callable[[Path], Path] = lambda own: own
) -> list[str]:
    """Unpack an archive into an empty folder. Links must stay below its `root`.

    Returns:
        The names of the files that were packed as unchanged.

    Raises:
        Refused: it is malformed, or leads outside.
    """
    links: dict[Path, str] = {}
    unchanged = []
    try:
        with tarfile.open(fileobj=file, mode="r|", bufsize=_CHUNK_BYTES) as archive:
            for count, member in enumerate(archive):
                if count >= ENTRIES_MAX:
                    raise _refused(f"more than {ENTRIES_MAX} files: pack them with tar first")
                path = _below(folder, member.name)
                path.parent.mkdir(parents=True, exist_ok=True)
                if member.issym():
                    links[path] = member.linkname  # Last, so that nothing is written through one.
                else:
                    _extract(archive, member, folder, path)
                if member.isfile() and member.uname == _UNCHANGED:
                    unchanged.append(member.name)
    except tarfile.TarError as error:
        raise _refused(f"the archive is incomplete or malformed: {error}") from None
    for path, target in links.items():
        if path.parent.resolve() != path.parent:
            raise _refused(f"{path.relative_to(folder)} is below a link")
        path.symlink_to(target)
    for path in links:
        _check_link(root(folder), path, str(path.relative_to(folder)))
    return unchanged


def is_same_file(one: Path, other: Path) -> bool:
    """Whether both are regular files that can be read, and have the same bytes."""
    with contextlib.suppress(OSError):
        return filecmp.cmp(one, other, shallow=False)
    return False


def _below(folder: Path, name: str) -> Path:
    path = PurePosixPath(name)
    if path.is_absolute() or ".." in path.parts:
        raise _refused(f"the name {name!r} leads outside the destination")
    return folder / path


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, folder: Path, path: Path) -> None:
    if member.isdir():
        path.mkdir(member.mode & 0o777 | 0o700, exist_ok=True)
    elif member.islnk():
        path.hardlink_to(_below(folder, member.linkname))
    elif member.isfile() and (content := archive.extractfile(member)):
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, member.mode & 0o777)
        with os.fdopen(descriptor, "wb") as new:
            while chunk := content.read(_CHUNK_BYTES):
                new.write(chunk)
        with contextlib.suppress(OverflowError, ValueError):
            os.utime(path, (member.mtime, member.mtime))


def publish(source: Path, destination: Path) -> None:
    """Move a file or folder to its name. A folder is merged into one that is there.

    Raises:
        Refused: a file is in the way of a folder, or the other way round; then nothing is moved.
    """
    for old, new in [*_moves(source, destination)]:
        old.replace(new)


def _moves(source: Path, destination: Path) -> Iterator[tuple[Path, Path]]:
    if os.path.lexists(destination):
        is_folder = [one.is_dir() and not one.is_symlink() for one in (source, destination)]
        if is_folder[0] != is_folder[1]:
            what = "is a folder" if is_folder[1] else "is a file or a link"
            raise _refused(f"{destination} {what}, and is in the way: choose another destination")
        if is_folder[0]:
            for inner in source.iterdir():
                yield from _moves(inner, destination / inner.name)
            return
    yield source, destination

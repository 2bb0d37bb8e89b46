"""From a tar archive to files under their final names. No link or `..` leads outside."""

from __future__ import annotations

import contextlib
import errno
import json
import os
import stat
import tarfile
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePosixPath
from typing import IO, Any, NamedTuple

from zlayer_native.errors import Refused
from zlayer_native.system.archives.left_out import LeftOut, outward_links, why_not
from zlayer_native.system.archives.listing import ENTRIES_MAX, NO_EXCLUDES, Excludes
from zlayer_native.system.archives.packing import CHUNK_BYTES, LEFT_OUT_MARK, UNCHANGED
from zlayer_native.system.files.folders import Folder

#: Errors of one name that this file system does not take.
_BAD_NAME = (errno.ENAMETOOLONG, errno.EILSEQ, errno.EINVAL)
#: Most bytes that are read after the end of an archive.
_TRAILER_BYTES_MAX = 16 << 20


class Unpacked(NamedTuple):
    """What there is to know of an archive beside its files."""

    #: Names of the files that were packed as unchanged.
    unchanged: list[str]
    #: What its writer or its reader has left out.
    left_out: LeftOut


def _refused(why: str) -> Refused:
    return Refused(why, code="invalid")


@contextlib.contextmanager
def staging(folder: Path) -> Iterator[Path]:
    """Provide a new folder within another, from which whole files are moved to their names."""
    try:
        made = Path(tempfile.mkdtemp(prefix=".zlayer-", dir=folder)).resolve()
        try:
            yield made
        finally:
            with Folder(made.parent) as around:
                around.delete(made.name)
    except OSError as error:
        raise Refused(f"can't write to {folder}: {error.strerror}", code="failed") from None


def unpack(
    file: IO[bytes], folder: Path, *, depth: int = 0, excludes: Excludes = NO_EXCLUDES
) -> Unpacked:
    """Unpack an archive into an empty folder. Links that lead outside are left out.

    Args:
        file: the archive.
        folder: nobody else may write to it.
        depth: 1 if all is in one folder of the archive, which links must not leave either.
        excludes: what is skipped.

    Raises:
        Refused: it is incomplete or malformed, or a name leads outside.
    """
    writer = _Writer(folder)
    try:
        with tarfile.open(fileobj=file, mode="r|", bufsize=CHUNK_BYTES) as archive:
            for count, member in enumerate(archive):
                if count > ENTRIES_MAX:
                    raise _refused(f"more than {ENTRIES_MAX} files: pack them with tar first")
                if "/".join((name := _name(member.name)).split("/")[depth:]) not in excludes:
                    writer.add(archive, member, name)
            stream: Any = archive.fileobj
            listed = _read_end(stream.read(_TRAILER_BYTES_MAX))
    except tarfile.TarError as error:
        raise _refused(f"the archive is incomplete or malformed: {error}") from None
    discard(folder, listed)
    writer.make_links(depth)
    return Unpacked(writer.unchanged, listed | writer.left_out)


def _read_end(rest: bytes) -> LeftOut:
    """Check what follows the first empty block, and return the list of what was left out."""
    if not rest.startswith(bytes(tarfile.BLOCKSIZE)):
        raise tarfile.ReadError("it has no end")
    if not (rest := rest.lstrip(b"\0")).startswith(LEFT_OUT_MARK):
        return {}
    try:
        listed = json.loads(rest[len(LEFT_OUT_MARK) :].partition(b"\0")[0])
        return {os.fsdecode(os.fsencode(a)): os.fsdecode(os.fsencode(b)) for a, b in listed.items()}
    except (ValueError, TypeError, AttributeError, RecursionError):
        raise tarfile.ReadError("its list of missing files can't be read") from None


def _name(name: str) -> str:
    path = PurePosixPath(name)
    if path.is_absolute() or ".." in path.parts or "\0" in name:
        raise _refused(f"the name {name!r} leads outside the destination")
    return "/".join(path.parts)


class _Writer:
    """Makes the members of an archive. Links come last, so that nothing is written through one."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._links: dict[str, str] = {}
        #: Names of pipes and devices.
        self._special: set[str] = set()
        self.unchanged: list[str] = []
        self.left_out: LeftOut = {}

    @contextlib.contextmanager
    def _making(self, name: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if error.errno not in _BAD_NAME:
                raise
            self.left_out[name] = why_not(error)

    def add(self, archive: tarfile.TarFile, member: tarfile.TarInfo, name: str) -> None:
        path = self._folder / name
        with self._making(name):
            path.parent.mkdir(parents=True, exist_ok=True)
            if member.issym():
                self._links[name] = member.linkname
            elif member.isdir():
                path.mkdir(member.mode & 0o777 | 0o700, exist_ok=True)
            elif member.islnk():
                self._add_name(name, _name(member.linkname))
            elif member.isfile() and (content := archive.extractfile(member)):
                _write(path, member, content)
                self.unchanged += [name] * (member.uname == UNCHANGED)
            else:
                self._special.add(name)

    def _add_name(self, name: str, of: str) -> None:
        if of in self._links:
            self._links[name] = self._links[of]
        elif (self._folder / of).is_file():
            (self._folder / name).hardlink_to(self._folder / of)
        elif of not in self._special:
            self.left_out[name] = f"it is another name of {of}, which was left out"

    def make_links(self, depth: int) -> None:
        self.left_out |= (outward := outward_links(self._links, depth))
        for name, target in self._links.items():
            if not target or "\0" in target:
                self.left_out[name] = "it is a link without a valid target"
            elif name not in outward:
                with self._making(name):
                    (self._folder / name).symlink_to(target)


def _write(path: Path, member: tarfile.TarInfo, content: IO[bytes]) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, member.mode & 0o777)
    with os.fdopen(descriptor, "wb") as new:
        while chunk := content.read(CHUNK_BYTES):
            new.write(chunk)
    with contextlib.suppress(OverflowError, ValueError):
        os.utime(path, (member.mtime, member.mtime))


def discard(folder: Path, names: Iterable[str]) -> None:
    """Delete the files with these names: their writer has found that they are not whole."""
    with Folder.own(folder) as root:
        for name in names:
            with contextlib.suppress(OSError):
                if stat.S_ISREG(root.status(name).st_mode):
                    root.delete(name)


def publish(source: Path, destination: Path) -> None:
    """Move a file or folder to its name. A folder is merged into one that is there.

    Raises:
        Refused: a file is in the way of a folder, or the other way round; then nothing is moved.
    """
    for old, new in [*_moves(source, destination)]:
        old.replace(new)


def _moves(source: Path, destination: Path) -> Iterator[tuple[Path, Path]]:
    waiting = [(source, destination)]
    while waiting:
        old, new = waiting.pop()
        is_folder = [one.is_dir() and not one.is_symlink() for one in (old, new)]
        if os.path.lexists(new) and is_folder[0] != is_folder[1]:
            what = "is a folder" if is_folder[1] else "is a file or a link"
            raise _refused(f"{new} {what}, and is in the way: choose another destination")
        if all(is_folder):
            waiting += ((inner, new / inner.name) for inner in old.iterdir())
        else:
            yield old, new

"""Unpacks a tar archive to files under their final names. No link or `..` leads outside."""

import contextlib
import errno
import functools
import json
import os
import stat
import sys
import tarfile
import unicodedata
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO, Any, NamedTuple

from zlayer_native.errors import Refused
from zlayer_native.system.archives.bounded_member import BoundedMember
from zlayer_native.system.archives.left_out import LeftOut, outward_links, skip_reason
from zlayer_native.system.archives.listing import ENTRIES_MAX, NO_EXCLUDES, Excludes
from zlayer_native.system.archives.member_paths import safe_parts
from zlayer_native.system.archives.packing import CHUNK_BYTES, LEFT_OUT_MARK, UNCHANGED
from zlayer_native.system.files import presence
from zlayer_native.system.files.open_flags import BINARY
from zlayer_native.system.files.path_folders import local_folder
from zlayer_native.system.windows.names import why_not_here

#: Errors for a name that this file system does not accept.
_BAD_NAME = (errno.ENAMETOOLONG, errno.EILSEQ, errno.EINVAL)
#: Errors for a name that the file system treats as equal to another.
_TAKEN = (errno.EEXIST, errno.ENOTDIR, errno.EISDIR, errno.EACCES, errno.ENOENT)
_TWIN = "its name differs only in case from another, and this file system ignores that"
_NO_LINKS = "it is a link, which this account may not make: turn on Windows' Developer Mode"
_PRIVILEGE_NOT_HELD = 1314
#: Maximum characters of a folder's path, unless long paths are enabled.
_WINDOWS_PATH_MAX = 247
#: Maximum bytes to read after the end of an archive.
_TRAILER_BYTES_MAX = 16 << 20


class Unpacked(NamedTuple):
    """The result of unpacking an archive, apart from its files."""

    #: Names of the files that were packed as unchanged.
    unchanged: list[str]
    #: The files that the writer or the reader left out.
    left_out: LeftOut


def _refused(reason: str) -> Refused:
    return Refused(reason, code="invalid")


@contextlib.contextmanager
def staging(folder: Path) -> Iterator[Path]:
    """Yield a temporary subfolder, from which complete files are moved to their final names."""
    try:
        staged = folder.resolve() / f".zlayer-{os.urandom(6).hex()}"
        # On Windows, files would keep the rights of a private folder when they are moved.
        staged.mkdir(0o777 if sys.platform == "win32" else 0o700)
        try:
            yield staged
        finally:
            with local_folder(staged.parent) as parent:
                parent.delete(staged.name)
    except OSError as error:
        raise Refused(f"can't write to {folder}: {error.strerror}", code="failed") from None


def unpack(
    file: IO[bytes], folder: Path, *, depth: int = 0, excludes: Excludes = NO_EXCLUDES
) -> Unpacked:
    """Unpack an archive into an empty folder. Links that lead outside are left out.

    Args:
        file: the archive.
        folder: an empty folder that nobody else can write to.
        depth: 1 if the archive has a single top folder, which links must not leave either.
        excludes: patterns of the files to skip.

    Raises:
        Refused: it is incomplete or malformed, or a name leads outside.
    """
    writer = _Writer(folder, depth)
    try:
        with tarfile.open(
            fileobj=file, mode="r|", bufsize=CHUNK_BYTES, tarinfo=BoundedMember
        ) as archive:
            for count, member in enumerate(archive):
                if count > ENTRIES_MAX:
                    raise _refused(f"more than {ENTRIES_MAX} files: pack them with tar first")
                if "/".join((name := _name(member.name)).split("/")[depth:]) not in excludes:
                    writer.add(archive, member, name)
            stream: Any = archive.fileobj
            listed = _read_end(stream.read(_TRAILER_BYTES_MAX))
    except tarfile.TarError as error:
        raise _refused(f"the archive is incomplete or malformed: {error}") from None
    listed = {staged_name(name) if depth else name: reason for name, reason in listed.items()}
    discard(folder, listed)
    writer.make_links()
    return Unpacked(writer.unchanged, listed | writer.left_out)


def staged_name(name: str) -> str:
    """Return a member's staged name, replacing a top-level name that is invalid on this system."""
    top, slash, rest = name.partition("/")
    return f"data{slash}{rest}" if why_not_here(top) else name


def _read_end(rest: bytes) -> LeftOut:
    """Check what follows the first empty block, and return the list of what was left out."""
    if not rest.startswith(bytes(tarfile.BLOCKSIZE)):
        raise tarfile.ReadError("it has no end")
    if not (rest := rest.lstrip(b"\0")).startswith(LEFT_OUT_MARK):
        return {}
    try:
        listed = json.loads(rest[len(LEFT_OUT_MARK) :].partition(b"\0")[0])
        return {
            os.fsdecode(os.fsencode(name)): os.fsdecode(os.fsencode(reason))
            for name, reason in listed.items()
        }
    except ValueError, TypeError, AttributeError, RecursionError:
        raise tarfile.ReadError("its list of missing files can't be read") from None


def _name(name: str) -> str:
    if (parts := safe_parts(name)) is None:
        raise _refused(f"the name {name!r} leads outside the destination")
    return "/".join(parts)


class _Writer:
    """Creates the members of an archive.

    Links come last, so that nothing is written through one.
    """

    def __init__(self, folder: Path, depth: int) -> None:
        self._folder, self._depth = folder, depth
        self._links: dict[str, str] = {}
        #: Names of pipes and devices.
        self._special: set[str] = set()
        self.unchanged: list[str] = []
        self.left_out: LeftOut = {}

    @contextlib.contextmanager
    def _leave_out_on_error(self, name: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if getattr(error, "winerror", None) == _PRIVILEGE_NOT_HELD:
                self.left_out[name] = _NO_LINKS
            elif error.errno in _BAD_NAME:
                self.left_out[name] = skip_reason(error)
            elif error.errno in _TAKEN and _has_name_collision(self._folder, name):
                self.left_out[name] = _TWIN
            elif sys.platform == "win32" and len(str(self._folder / name)) > _WINDOWS_PATH_MAX:
                self.left_out[name] = f"its path is too long for Windows ({skip_reason(error)})"
            else:
                raise

    def _staged(self, name: str) -> str:
        return staged_name(name) if self._depth else name

    def add(self, archive: tarfile.TarFile, member: tarfile.TarInfo, name: str) -> None:
        if reason := why_not_here(name := self._staged(name)):
            self.left_out[name] = reason
            return
        path = self._folder / name
        with self._leave_out_on_error(name):
            path.parent.mkdir(parents=True, exist_ok=True)
            if member.issym():
                self._links[name] = member.linkname
            elif member.isdir():
                path.mkdir(member.mode & 0o777 | 0o700, exist_ok=True)
            elif member.islnk():
                self._add_hard_link(name, self._staged(_name(member.linkname)))
            elif member.isfile() and (content := archive.extractfile(member)):
                _write(path, member, content)
                if member.uname == UNCHANGED:
                    self.unchanged.append(name)
            else:
                self._special.add(name)

    def _add_hard_link(self, name: str, original: str) -> None:
        if original in self._links:
            self._links[name] = self._links[original]
        elif (
            original not in self.left_out
            and not why_not_here(original)
            and presence.is_file(self._folder / original)
        ):
            (self._folder / name).hardlink_to(self._folder / original)
        elif original not in self._special:
            self.left_out[name] = f"it is another name of {original}, which was left out"

    def make_links(self) -> None:
        self.left_out |= (outward := outward_links(self._links, self._depth))
        for name, target in self._links.items():
            if not target or "\0" in target:
                self.left_out[name] = "it is a link without a valid target"
            elif name not in outward and why_not_here(target):
                self.left_out[name] = f"it is a link to {target}, which can't exist here"
            elif name not in outward:
                with self._leave_out_on_error(name):
                    (self._folder / name).symlink_to(target.replace("/", os.sep))
        if sys.platform != "linux":
            self._check_links()

    def _check_links(self) -> None:
        """Remove links that lead outside, as the operating system resolves them.

        Comparing names is not enough where the file system accepts other spellings, such as another
        case.
        """
        for name in self._links.keys() - self.left_out.keys():
            link, top = self._folder / name, self._folder.joinpath(*name.split("/")[: self._depth])
            if not presence.is_symlink(link):
                self.left_out[name] = _NO_LINKS
            elif not Path(os.path.realpath(link)).is_relative_to(os.path.realpath(top)):
                link.unlink()
                self.left_out[name] = "it is a link that leads outside"


def _has_name_collision(folder: Path, name: str) -> bool:
    """Whether the file system confuses a component of this name with an existing one."""
    for part in name.split("/"):
        if not presence.lexists(folder / part):
            break
        if _normalize_name(part) not in _spellings(folder):
            return True
        folder /= part
    return False


def _spellings(folder: Path) -> set[str]:
    return {_normalize_name(path.name) for path in folder.iterdir()}


def _normalize_name(name: str) -> str:
    """Return a name as it is compared: some file systems of macOS store letters decomposed."""
    return unicodedata.normalize("NFC", name)


def _write(path: Path, member: tarfile.TarInfo, content: IO[bytes]) -> None:
    # Windows can neither replace nor delete a read-only file.
    mode = 0o666 if sys.platform == "win32" else member.mode & 0o777
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | BINARY, mode)
    with os.fdopen(descriptor, "wb") as new:
        while chunk := content.read(CHUNK_BYTES):
            new.write(chunk)
    with contextlib.suppress(OverflowError, ValueError):
        os.utime(path, (member.mtime, member.mtime))


def discard(folder: Path, names: Iterable[str]) -> None:
    """Delete the named files, which the archive's writer reported as incomplete."""
    with local_folder(folder) as root:
        for name in names:
            with contextlib.suppress(OSError):
                if stat.S_ISREG(root.status(name).st_mode) and not _has_name_collision(
                    folder, name
                ):
                    root.delete(name)


def publish(source: Path, destination: Path) -> None:
    """Move a file or folder to its final name. A folder is merged into an existing one.

    Raises:
        Refused: a file is in the way of a folder, or the other way round; then nothing is moved.
    """
    for old, new in [*_moves(source, destination)]:
        old.replace(new)


def _moves(source: Path, destination: Path) -> Iterator[tuple[Path, Path]]:
    waiting = [(source, destination)]
    spellings = functools.cache(_spellings)
    while waiting:
        old, new = waiting.pop()
        is_folder = [presence.is_dir(path) and not presence.is_symlink(path) for path in (old, new)]
        if presence.lexists(new) and is_folder[0] != is_folder[1]:
            what = "is a folder" if is_folder[1] else "is a file or a link"
            raise _refused(f"{new} {what}, and is in the way: choose another destination")
        if all(is_folder):
            waiting += ((inner, new / inner.name) for inner in old.iterdir())
            continue
        may_have_twin = sys.platform != "linux" and presence.lexists(new)
        if may_have_twin and _normalize_name(new.name) not in spellings(new.parent):
            reason = "would replace a file whose name differs only in case"
            raise _refused(f"{new} {reason}: choose another destination")
        yield old, new

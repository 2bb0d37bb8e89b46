"""Unpacks an untrusted artifact. Runs in the helper process.

Symbolic links are created last, so nothing is ever written through one. Owners, and all permissions
except "executable", are dropped.
"""

import contextlib
import errno
import gzip
import os
import stat
import struct
import tarfile
import zipfile
import zlib
from pathlib import Path
from typing import IO, Any, Self, cast

from zlayer_native.replicas.preparing import formats
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.system.archives.member_paths import follow_link, safe_parts
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import delete_tree

_CHUNK_BYTES = 1 << 20
#: Maximum length of a link's target, as in Linux.
_LINK_BYTES_MAX = 4096
#: Maximum nesting of folders, because functions that walk a tree are recursive.
_DEPTH_MAX = 100
#: System errors that are caused by an archive's names.
_NAME_ERRORS = (errno.EEXIST, errno.EISDIR, errno.ENOTDIR, errno.ENAMETOOLONG, errno.EMLINK)
#: Types of GNU tar's members: the label of `tar -V`, and a folder of `tar -g`.
_LABEL, _LISTED_FOLDER = b"V", b"D"


class _Refusal(Failure):
    """The archive breaks our rules, though tar might unpack it."""


def unpack(
    file: str, name: str, target: str, max_bytes: int, max_files: int
) -> tuple[int, list[str]]:
    """Unpack a file into an empty folder, by the suffix of its name.

    A file that is not an archive is put there under its name, executable. So are a wheel and the
    `KEPT_TARS`, beside their contents.

    Returns:
        The bytes used, and notes for the replica's log.
    """
    is_kept = name.lower().endswith(formats.KEPT_TARS)
    archive_bytes = Path(file).stat().st_size if is_kept else 0  # The limits apply to its contents.
    tree = _Tree(Path(target), name, max_bytes, max_files)
    try:
        _fill(tree, file, name)
    except _Refusal as refusal:
        if not is_kept or archive_bytes > max_bytes:
            raise
        # Keep only the archive itself, so that a program that does its own unpacking still works.
        delete_tree(target)
        Path(target).mkdir(0o700)
        tree = _Tree(Path(target), name, max_bytes, max_files)
        tree.notes.append(f"{refusal}; the folder has only the file itself")
    if is_kept and not presence.lexists(kept := Path(target, name)):
        kept.hardlink_to(file)
        kept.chmod(0o755)
    return tree.bytes + archive_bytes, tree.notes


def _fill(tree: _Tree, file: str, name: str) -> None:
    lowered, tars = name.lower(), formats.TARS + formats.KEPT_TARS
    try:
        if lowered.endswith(tars):
            _untar(file, tree)
        elif lowered.endswith(formats.ZIPS):
            _unzip(file, tree)
        if not lowered.endswith((*tars, ".zip")):
            tree.adopt(Path(file), name)
        tree.make_links()
    except Exception as error:
        if isinstance(error, OSError) and error.errno in _NAME_ERRORS:
            raise tree.refusal(f"{tree.current[:100]!r}: {error.strerror}") from None
        if not formats.is_bad_data(error):
            raise
        place = f" at or after {tree.current[:100]!r}" if tree.current else ""
        reason = str(error) or "its headers are too large"
        raise tree.failure(f"it can't be read{place}: {reason}") from None


class _Member(tarfile.TarInfo):
    """Reads headers as tar does. `tarfile` mistakes a truncated or damaged one for the end."""

    @classmethod
    def fromtarfile(cls, archive: Any) -> Self:
        block = archive.fileobj.read(tarfile.BLOCKSIZE)
        try:
            member: Any = cls.frombuf(block, archive.encoding, archive.errors)
        except tarfile.HeaderError as error:
            if block.strip(b"\0"):
                raise tarfile.ReadError(
                    f"it is cut, damaged or not a tar archive ({error})"
                ) from None
            archive.has_end_marker = bool(block)
            raise
        if block[257:265] == tarfile.GNU_MAGIC:  # Where POSIX has a prefix, `tar -g` has times.
            member.name = os.fsdecode(block[:100].partition(b"\0")[0])
        member.offset = archive.fileobj.tell() - tarfile.BLOCKSIZE
        return cast("Self", member._proc_member(archive))


def _untar(file: str, tree: _Tree) -> None:
    with Path(file).open("rb") as raw, formats.decompressed(raw) as stream:
        archive = tarfile.TarFile(fileobj=stream, tarinfo=_Member)
        for member in archive:
            if member.isdir() or member.type == _LISTED_FOLDER:
                tree.add_folder(member.name)
            elif member.issym():
                tree.add_link(member.name, member.linkname)
            elif member.islnk():
                tree.add_hard_link(member.name, member.linkname)
            elif member.isreg() and (data := archive.extractfile(member)):
                tree.add_file(member.name, data, member.size, member.mode)
            elif member.type != _LABEL:
                raise tree.refusal(f"{member.name!r} is not a file, a folder or a link")
        if stream is raw and not getattr(archive, "has_end_marker", True):
            tree.notes.append(f"the archive may be cut: no end marker follows {tree.current!r}")
        try:
            # Read past the padding, so that the compression's checksum is verified.
            stream.read(16 * _CHUNK_BYTES)
        except gzip.BadGzipFile as error:
            if not str(error).startswith("Not a gzipped file"):  # Like gzip, ignore trailing data.
                raise


def _unzip(file: str, tree: _Tree) -> None:
    with zipfile.ZipFile(file) as archive:
        for member in archive.infolist():
            name, mode = _zip_name(member), member.external_attr >> 16
            if name.endswith("/"):
                tree.add_folder(name)
                continue
            tree.current = name
            if member.flag_bits & 1:
                raise tree.failure(f"{name!r} is encrypted")
            with archive.open(member) as data:
                if stat.S_ISLNK(mode):
                    tree.add_link(name, os.fsdecode(data.read(_LINK_BYTES_MAX)))
                else:
                    tree.add_file(name, data, member.file_size, mode)


def _zip_name(member: zipfile.ZipInfo) -> str:
    """Return the name that unzip gives a member. zipfile reads all unmarked names as CP437."""
    name, extra = member.orig_filename, member.extra
    if not member.flag_bits & 0x800:
        raw = name.encode("cp437")
        # Info-ZIP's field with the UTF-8 name begins with the checksum of the plain name.
        marker = struct.pack("<BI", 1, zlib.crc32(raw))
        while len(extra) >= 4:
            kind, size = struct.unpack_from("<HH", extra)
            if kind == 0x7075 and extra.startswith(marker, 4):
                raw = extra[9 : 4 + size] or raw
            extra = extra[4 + size :]
        with contextlib.suppress(UnicodeError):  # Otherwise the name is in the DOS code page.
            name = os.fsdecode(raw) if member.create_system == 3 else raw.decode()
    return name.replace("\\", "/") if member.create_system == 0 and "/" not in name else name


class _Tree:
    """A folder that is being filled from an archive, with limits on its size and file count."""

    def __init__(self, root: Path, name: str, max_bytes: int, max_files: int) -> None:
        self._root, self._name = root, name
        self._max_bytes, self._max_files = max_bytes, max_files
        self._folders: set[tuple[str, ...]] = {()}
        self._links: dict[tuple[str, ...], str] = {}
        self._files = 0
        self.bytes = 0
        #: Name of the member that is being added.
        self.current = ""
        self.notes: list[str] = []

    def failure(self, reason: str, kind: type[Failure] = Failure) -> Failure:
        return kind(f"the artifact {self._name} is refused: {reason}", "version")

    def refusal(self, reason: str) -> Failure:
        return self.failure(reason, _Refusal)

    def add_folder(self, name: str) -> None:
        self._make_folders(self._parts(name.rstrip("/")))

    def add_file(self, name: str, data: IO[bytes], size: int, mode: int) -> None:
        path = self._place(name, size)
        with path.open("xb") as file:
            # Neither library yields more than the declared size.
            while chunk := data.read(_CHUNK_BYTES):
                file.write(chunk)
        path.chmod(0o755 if mode & 0o111 else 0o644)

    def adopt(self, file: Path, name: str) -> None:
        path = self._place(name, file.stat().st_size)
        path.hardlink_to(file)
        path.chmod(0o755)

    def add_hard_link(self, name: str, target: str) -> None:
        parts = self._parts(target)
        source = self._root.joinpath(*parts)
        if parts == self._parts(name):  # tar was given the same file twice.
            return
        if parts in self._links:
            self.add_link(name, self._links[parts])
            return
        if not presence.is_file(source):
            raise self.failure(
                f"{name!r} is a hard link to {target!r}, which is not a file in the archive"
            )
        # A hard link counts with its full size, since it becomes a separate file in each replica's
        # copy.
        self._place(name, source.stat().st_size).hardlink_to(source)

    def add_link(self, name: str, target: str) -> None:
        self._place(name, 0)
        self._links[self._parts(name)] = target

    def make_links(self) -> None:
        for parts, target in self._links.items():
            self.current = "/".join(parts)
            destination = follow_link(parts, self._links) if target else "outside"
            if destination == "loop":
                raise self.refusal(f"the link {self.current!r} is part of a loop")
            if destination == "outside":
                raise self.refusal(
                    f"the link {self.current!r} leads outside the archive, to {target!r}"
                )
            self._root.joinpath(*parts).symlink_to(target)

    def _parts(self, name: str) -> tuple[str, ...]:
        self.current = name
        if (parts := safe_parts(name)) is None:
            kind = Failure if ".." in name.split("/") else _Refusal
            raise self.failure(f"the path {name!r} leads outside the archive", kind)
        if len(parts) > _DEPTH_MAX:
            raise self.refusal(f"the path {name[:100]!r} has more than {_DEPTH_MAX} parts")
        return parts

    def _place(self, name: str, size: int) -> Path:
        """Count a member against the limits, create its parent folders, and return its path."""
        parts = self._parts(name)
        self._make_folders(parts[:-1])
        self._count(size)
        path = self._root.joinpath(*parts)
        path.unlink(missing_ok=True)  # If two members have the same name, the later one wins.
        self._links.pop(parts, None)
        return path

    def _make_folders(self, parts: tuple[str, ...]) -> None:
        for depth in range(1, len(parts) + 1):
            if parts[:depth] not in self._folders:
                self._count(0)
                self._root.joinpath(*parts[:depth]).mkdir(0o755)
                self._folders.add(parts[:depth])

    def _count(self, size: int) -> None:
        self._files += 1
        self.bytes += max(size, 0)
        if self._files > self._max_files:
            limit = f"{self._max_files} files (services.max_unpacked_files)"
        elif self.bytes > self._max_bytes:
            limit = f"{self._max_bytes} bytes (services.max_unpacked_size)"
        else:
            return
        raise self.refusal(f"it unpacks to more than {limit}")

"""Packs and unpacks a volume as a tar archive, with owners, modes, times, links and ACLs.

Both directions block.

We don't run `tar`: it would create the devices and setuid files in an archive, and it accepts an
archive that is truncated between two entries.
"""

import contextlib
import ctypes
import errno
import hashlib
import os
import stat
import tarfile
from collections.abc import Callable, Generator, Iterable, Iterator
from pathlib import Path
from typing import IO, Any, NamedTuple, cast

from zlayer_native.errors import Refused, VolumeInUse
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.replicas.storage import extended_attributes
from zlayer_native.system.archives.bounded_member import BoundedMember, HeaderTooLarge
from zlayer_native.system.archives.member_paths import safe_parts
from zlayer_native.system.files.folders import Entry, Folder

#: The end-of-archive marker. The caller appends it once it knows that the copy is good.
END = bytes(2 * tarfile.BLOCKSIZE)
#: Bytes that unpacking leaves free for other programs on the same disk.
_RESERVE_BYTES = 32 << 20
#: Bytes of the digest by which a second reading recognises an unchanged entry.
_DIGEST_BYTES = 16
#: The PAX comment that marks a file with holes. Other readers ignore it.
_SPARSE = "sparse"
#: Kinds of GNU tar's entries: a folder with its listing (`-g`), and the archive's label (`-V`).
_GNU_FOLDER, _GNU_LABEL = b"D", b"V"
_TYPES = {
    stat.S_IFREG: tarfile.REGTYPE,
    stat.S_IFDIR: tarfile.DIRTYPE,
    stat.S_IFLNK: tarfile.SYMTYPE,
    stat.S_IFIFO: tarfile.FIFOTYPE,
}


def pack(path: Path, *, check: bool = False) -> Generator[bytes]:
    """Yield the archive of a folder without its `END`, in chunks. Sockets and devices are left out.

    Without `check`, a file that changes meanwhile keeps the size that it had. With it, the folder
    is then read again, during which the chunks are empty.

    Raises:
        VolumeInUse: with `check`, the two readings differ.
    """
    chunk, digests = bytearray(), bytearray()
    with Folder.own(path) as folder:
        for _, status, pieces in _entries(folder):
            digest = _new_digest(status)
            for piece in pieces:
                if check:
                    digest.update(piece)
                if len(chunk) + len(piece) > CHUNK_BYTES and chunk:
                    yield bytes(chunk)
                    chunk.clear()
                if len(piece) == CHUNK_BYTES:
                    yield piece
                else:
                    chunk += piece
            if check:
                digests += digest.digest()[:_DIGEST_BYTES]
        yield bytes(chunk)
        if check and (changed := (yield from _first_change(folder, digests))) is not None:
            # `tar` accepts an archive without `END`, but not one that ends within an entry.
            unfinished = tarfile.TarInfo("./export-failed")
            unfinished.size = 1
            yield _header(unfinished)
            raise VolumeInUse(
                f"{changed} changed during the export, so the copy is inconsistent: use --stop to"
                " stop the replica meanwhile, or --live to accept such a copy",
                code="volume_in_use",
            )


def _new_digest(status: os.stat_result) -> hashlib._Hash:
    """Begin the digest of an entry. The change time reveals a change that was undone again."""
    return hashlib.sha256(b"%d %d " % (status.st_ino, status.st_ctime_ns))


def _first_change(folder: Folder, digests: bytearray) -> Generator[bytes, None, str | None]:
    """Read a folder again, and describe the first entry whose digest differs; None if none does.

    The contents are compared too, because a write through `mmap` need not change a file's times.
    It yields an empty chunk for each chunk's worth of work.
    """
    offset = unreported = 0
    for name, status, pieces in _entries(folder):
        digest = _new_digest(status)
        for piece in pieces:
            digest.update(piece)
            if (unreported := unreported + len(piece)) >= CHUNK_BYTES:
                unreported = 0
                yield b""
        if digest.digest()[:_DIGEST_BYTES] != digests[offset : offset + _DIGEST_BYTES]:
            return repr(name) if name else "its folder"
        offset += _DIGEST_BYTES
    return None if offset == len(digests) else "its folder"


def _entries(folder: Folder) -> Iterator[tuple[str, os.stat_result, Iterable[bytes]]]:
    """Yield the name, the status and the archived bytes of a folder and of all its entries."""
    status = folder.status()
    yield "", status, [_header(_with_attributes(_member(".", status), folder))]
    linked: dict[tuple[int, int], str] = {}
    for entry in folder.walk():
        if stat.S_IFMT(entry.status.st_mode) in _TYPES:
            yield entry.name, entry.status, _entry(folder, entry, linked)


def _entry(folder: Folder, entry: Entry, linked: dict[tuple[int, int], str]) -> Iterator[bytes]:
    status = entry.status
    member = _member(f"./{entry.name}", status)
    try:
        if member.issym():
            member.linkname = os.readlink(entry.base, dir_fd=entry.parent)
        elif member.isdir() or member.isfifo():
            _with_attributes(member, folder)
        elif first := linked.get((status.st_dev, status.st_ino)):
            member.type, member.linkname = tarfile.LNKTYPE, first
        file = folder.read(entry.name) if member.isreg() else None
    except FileNotFoundError:
        return  # The replica has removed it meanwhile.
    if file is None:
        yield _header(member)
        return
    with file:
        status = os.fstat(file.fileno())
        if status.st_nlink > 1:
            linked[status.st_dev, status.st_ino] = member.name
        is_sparse = status.st_blocks * 512 + CHUNK_BYTES <= status.st_size
        headers = extended_attributes.as_headers(file.fileno())
        member.pax_headers = headers | ({"comment": _SPARSE} if is_sparse else {})
        member.size = remaining = status.st_size
        yield _header(member)
        while remaining:
            size = min(remaining, CHUNK_BYTES)
            yield file.read(size).ljust(size, b"\0")
            remaining -= size
        yield bytes(-member.size % tarfile.BLOCKSIZE)


def _member(name: str, status: os.stat_result) -> tarfile.TarInfo:
    member = tarfile.TarInfo(name)
    member.type, member.mode = _TYPES[stat.S_IFMT(status.st_mode)], stat.S_IMODE(status.st_mode)
    member.uid, member.gid, member.mtime = status.st_uid, status.st_gid, int(status.st_mtime)
    return member


def _with_attributes(member: tarfile.TarInfo, folder: Folder) -> tarfile.TarInfo:
    """Add the extended attributes of a member that is a folder or a pipe."""
    descriptor = folder.open(member.name, os.O_PATH)  # Opening a pipe would wake its writer.
    try:
        member.pax_headers = extended_attributes.as_headers(Path(f"/proc/self/fd/{descriptor}"))
    finally:
        os.close(descriptor)
    return member


def _header(member: tarfile.TarInfo) -> bytes:
    return member.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")


def _invalid_archive(reason: str) -> Refused:
    return Refused(f"{reason}; nothing was changed", code="invalid")


class _Source:
    """A forward-only file for `tarfile`. `pull` returns empty bytes at the end."""

    def __init__(self, pull: Callable[[], bytes]) -> None:
        self._pull = pull
        self._rest = memoryview(b"")
        self._position = 0
        #: The result of the last `read`.
        self.last = b""

    def piece(self, max_bytes: int) -> memoryview:
        """Return the next bytes without copying them; empty at the end."""
        if not self._rest:
            self._rest = memoryview(self._pull())
        piece, self._rest = self._rest[:max_bytes], self._rest[max_bytes:]
        self._position += len(piece)
        return piece

    def pieces(self, size: int) -> Iterator[memoryview]:
        """Yield exactly `size` bytes."""
        while size > 0:
            if not (piece := self.piece(size)):
                raise _invalid_archive(
                    f"the archive is cut, or is no tar archive: it ends at byte {self.tell()}"
                )
            size -= len(piece)
            yield piece

    def read(self, size: int) -> bytes:
        self.last = b"".join(self.pieces(size))
        return self.last

    def tell(self) -> int:
        return self._position

    def seek(self, position: int) -> None:
        if position < self._position:
            raise _invalid_archive(f"the archive is damaged before byte {self._position}")
        for _ in self.pieces(position - self._position):
            pass


def unpack(pull: Callable[[], bytes], path: Path, owner: tuple[int, int] | None) -> None:
    """Unpack an archive into an empty folder that nobody else can enter, and make it durable.

    Args:
        pull: returns the next bytes of the archive; empty at its end.
        path: the folder.
        owner: uid and gid of all entries; None for those of the archive. Only root sets owners.

    Raises:
        Refused: it is truncated, damaged or not a tar archive, or has a forbidden entry.
        OSError: it can't be written.
    """
    source = _Source(pull)
    with Folder.own(path) as folder:
        writer = _Writer(folder, source, owner)
        try:
            file = cast("IO[bytes]", source)
            with tarfile.TarFile(fileobj=file, encoding="utf-8", tarinfo=BoundedMember) as archive:
                count = 0
                while (member := archive.next()) is not None:
                    # `tarfile` would keep every member in memory.
                    cast("Any", archive).members.clear()
                    if member.type != _GNU_LABEL:
                        _read_incremental(member, source)
                        writer.add(member)
                        count += 1
        except HeaderTooLarge as error:
            raise _invalid_archive(str(error)) from None
        except tarfile.TarError, RecursionError, ValueError, OverflowError:
            if source.tell() > tarfile.BLOCKSIZE:
                raise _invalid_archive(
                    f"the archive is damaged before byte {source.tell()}"
                ) from None
            raise _invalid_archive(
                "this is no tar archive; decompress it first if it is compressed"
            ) from None
        is_end = source.last == bytes(tarfile.BLOCKSIZE)
        while is_end and (piece := source.piece(CHUNK_BYTES)):
            is_end = piece.tobytes() == bytes(len(piece))
        if not is_end:
            raise _invalid_archive(f"the archive is damaged before byte {source.tell()}")
        if not count:
            raise _invalid_archive("the archive has no entries")
        writer.finish()


def _read_incremental(member: tarfile.TarInfo, source: _Source) -> None:
    """Turn an entry of `tar -g` into a plain one. Refuse an archive that omits unchanged files."""
    header = source.last
    if header[257:265] == tarfile.GNU_MAGIC and header[345]:
        # GNU stores times where POSIX has the name's prefix, and `tarfile` mistakes them for one.
        times, name = (
            field.partition(b"\0")[0].decode(errors="surrogateescape")
            for field in (header[345:500], header[:100])
        )
        if member.name.rstrip("/") == f"{times}/{name}".rstrip("/"):
            member.name = name
    listing: Iterable[bytes | memoryview] = [
        member.pax_headers.get("GNU.dumpdir", "").encode(errors="surrogateescape")
    ]
    if member.type == _GNU_FOLDER:
        member.type, listing = tarfile.DIRTYPE, source.pieces(member.size)
    seen = b"\0"
    for piece in listing:
        if b"\0N" in (seen := seen[-1:] + piece):  # "N" marks a name that is not in the archive.
            raise _invalid_archive(
                f"the archive is incremental, and lacks files of {member.name[:200]!r}: extract"
                " all its levels with tar, and import an archive of the result"
            )


class _Metadata(NamedTuple):
    """The owner, mode and attributes that are applied to an entry after its content is written."""

    uid: int
    gid: int
    mode: int
    mtime: float | None = None
    attributes: tuple[tuple[str, bytes], ...] = ()

    @classmethod
    def of(cls, member: tarfile.TarInfo) -> _Metadata:
        mode = member.mode & (0o3777 if member.isdir() else 0o1777)
        try:
            attributes = extended_attributes.from_headers(member.pax_headers)
        except ValueError as error:
            raise _invalid_archive(
                f"the ACL of the archive's entry {member.name[:200]!r} can't be used ({error}):"
                " make the archive with GNU `tar --xattrs`, which stores ACLs with numeric ids"
            ) from None
        return cls(member.uid, member.gid, mode, member.mtime, attributes)


class _Writer:
    """Creates the entries of one archive on disk."""

    def __init__(self, folder: Folder, source: _Source, owner: tuple[int, int] | None) -> None:
        self._folder, self._source, self._owner = folder, source, owner
        #: The metadata of each folder. It is applied last, since a folder may be read-only, or have
        #: an ACL that its files would inherit.
        self._folders = {"": _Metadata(os.geteuid(), os.getegid(), 0o700)}
        self._unchecked_bytes = 0

    def add(self, member: tarfile.TarInfo) -> None:
        name = self._name(member.name)
        try:
            self._make_parents(name, member)
            if member.isdir():
                self._make_folder(name, _Metadata.of(member))
            elif name in self._folders:
                raise _invalid_archive(f"the archive has {member.name!r} as a folder and as a file")
            else:
                self._make(name, member)
        except OSError as error:
            if error.errno in (errno.EEXIST, errno.ELOOP, errno.ENOENT, errno.ENAMETOOLONG):
                reason = (
                    f"the archive's entry {member.name[:200]!r} can't be made: {error.strerror}"
                )
                raise _invalid_archive(reason) from None
            raise

    def _name(self, written: str) -> str:
        if (parts := safe_parts(written)) is None:
            raise _invalid_archive(
                f"the archive names {written[:200]!r}, which is outside the volume"
            )
        return "/".join(parts)

    def _make_parents(self, name: str, member: tarfile.TarInfo) -> None:
        missing = []
        while (name := name.rpartition("/")[0]) not in self._folders:
            missing.append(name)
        for parent in reversed(missing):
            self._make_folder(parent, _Metadata(member.uid, member.gid, 0o755))

    def _make_folder(self, name: str, metadata: _Metadata) -> None:
        if name not in self._folders:
            with self._folder.at(name) as (parent, base):
                os.mkdir(base, 0o700, dir_fd=parent)
        self._folders[name] = metadata

    def _make(self, name: str, member: tarfile.TarInfo) -> None:
        metadata = _Metadata.of(member)
        with self._folder.at(name) as (parent, base):
            with contextlib.suppress(FileNotFoundError):
                # If two entries have the same name, the later one wins.
                os.unlink(base, dir_fd=parent)
            if member.isreg():
                with self._folder.create(name) as file:
                    self._fill(file, member)
                    self._apply_metadata(file.fileno(), name, metadata)
            elif member.islnk():
                with self._folder.at(self._name(member.linkname)) as (other, first):
                    os.link(first, base, src_dir_fd=other, dst_dir_fd=parent, follow_symlinks=False)
            elif member.issym():
                os.symlink(member.linkname, base, dir_fd=parent)
                if os.geteuid() == 0:
                    ids = self._owner or (member.uid, member.gid)
                    os.chown(base, *ids, dir_fd=parent, follow_symlinks=False)
                os.utime(base, (member.mtime,) * 2, dir_fd=parent, follow_symlinks=False)
            elif member.isfifo():
                os.mkfifo(base, 0o600, dir_fd=parent)
                self._apply_metadata_by_name(name, metadata)
            else:
                raise _invalid_archive(
                    f"the archive's entry {member.name[:200]!r} is a device, or of no known kind"
                )

    def _fill(self, file: IO[bytes], member: tarfile.TarInfo) -> None:
        # For a GNU sparse file, the archive contains only the parts that aren't holes.
        parts = cast("Any", member).sparse or [(0, member.size)]
        has_holes = member.pax_headers.get("comment") == _SPARSE
        self._source.seek(member.offset_data)
        for offset, size in parts:
            file.seek(offset)
            for piece in self._source.pieces(size):
                if has_holes and piece.tobytes() == bytes(len(piece)):
                    file.seek(len(piece), os.SEEK_CUR)
                else:
                    file.write(piece)
                    self._check_free_space(len(piece))
        file.truncate(member.size)
        file.flush()

    def _check_free_space(self, written: int) -> None:
        self._unchecked_bytes += written
        if self._unchecked_bytes >= _RESERVE_BYTES // 2:
            self._unchecked_bytes = 0
            room = os.fstatvfs(self._folder.fd)
            if room.f_bavail * room.f_frsize < _RESERVE_BYTES:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def _apply_metadata(self, descriptor: int, name: str, metadata: _Metadata) -> None:
        if os.geteuid() == 0:
            os.fchown(descriptor, *(self._owner or (metadata.uid, metadata.gid)))
        for key, value in metadata.attributes:
            try:
                os.setxattr(descriptor, key, value)
            except (OSError, ValueError) as error:
                reason = getattr(error, "strerror", error)
                raise _invalid_archive(
                    f"this node can't store the extended attribute {key[:200]!r} of"
                    f" {name[:200] or '.'!r} ({reason}): use another node, or an archive without it"
                ) from None
        os.fchmod(descriptor, metadata.mode)
        if metadata.mtime is not None:
            os.utime(descriptor, (metadata.mtime, metadata.mtime))

    def _apply_metadata_by_name(self, name: str, metadata: _Metadata) -> None:
        descriptor = self._folder.open(name, os.O_RDONLY | os.O_NONBLOCK)
        try:
            self._apply_metadata(descriptor, name, metadata)
        finally:
            os.close(descriptor)

    def finish(self) -> None:
        """Give the folders their owners and modes, the outermost last, and sync the file system."""
        top = self._folder.open("", os.O_RDONLY)
        try:
            for name, metadata in reversed(self._folders.items()):
                self._apply_metadata_by_name(name, metadata)
            if ctypes.CDLL(None, use_errno=True).syncfs(top):
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        except OverflowError:
            raise _invalid_archive(
                "a folder of the archive has an owner or a time that can't be"
            ) from None
        finally:
            os.close(top)

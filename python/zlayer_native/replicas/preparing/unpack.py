"""Unpacking of an artifact that nobody has vouched for. Runs in the helper.

Symbolic links are made last, so nothing is ever written through one. Owners, and all permissions
but "executable", are dropped.
"""

from __future__ import annotations

import errno
import lzma
import os
import stat
import tarfile
import zipfile
import zlib
from pathlib import Path
from typing import IO

from zlayer_native.replicas.preparing.failure import Failure

_TARS = (".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tbz2", ".tar.xz", ".txz")
_ZIPS = (".zip", ".whl")
_CHUNK_BYTES = 1 << 20
#: As the kernel has them: links in one path, and bytes of a link.
_HOPS_MAX, _LINK_BYTES_MAX = 40, 4096
#: Folders within folders. Chosen: functions that walk a tree are recursive.
_DEPTH_MAX = 100
#: Errors of the system that an archive's names cause.
_OF_NAMES = (errno.EEXIST, errno.EISDIR, errno.ENOTDIR, errno.ENAMETOOLONG, errno.EMLINK)
_OF_FORMATS = (
    *(tarfile.TarError, zipfile.BadZipFile, zlib.error, lzma.LZMAError),
    *(EOFError, MemoryError, RuntimeError, ValueError),
)


def unpack(file: str, name: str, target: str, max_bytes: int, max_files: int) -> int:
    """Unpack a file into an empty folder, by the suffix of its name; return the bytes used.

    A file that is not an archive is put there under its name, executable. So is a wheel, beside
    its contents, for the installer.
    """
    tree, suffixed = _Tree(Path(target), name, max_bytes, max_files), name.lower()
    try:
        if suffixed.endswith(_TARS):
            _untar(file, tree)
        elif suffixed.endswith(_ZIPS):
            _unzip(file, tree)
        if suffixed.endswith(".whl") or not suffixed.endswith(_TARS + _ZIPS):
            tree.adopt(Path(file), name)
        tree.make_links()
    except _OF_FORMATS as error:
        raise tree.refusal(f"it can't be read: {error or 'its headers are too large'}") from None
    except OSError as error:
        if error.errno in _OF_NAMES:
            raise tree.refusal(f"{tree.current[:100]!r}: {error.strerror}") from None
        if error.errno in (None, errno.EINVAL):  # As gzip, bz2 and a seek report bad data.
            raise tree.refusal(f"it can't be read: {error}") from None
        raise
    return tree.bytes


def _untar(file: str, tree: _Tree) -> None:
    with tarfile.open(file) as archive:
        for member in archive:
            if member.isdir():
                tree.add_folder(member.name)
            elif member.issym():
                tree.add_link(member.name, member.linkname)
            elif member.islnk():
                tree.add_hard_link(member.name, member.linkname)
            elif member.isreg() and (data := archive.extractfile(member)):
                tree.add_file(member.name, data, member.size, member.mode)
            else:
                raise tree.refusal(f"{member.name!r} is not a file, a folder or a link")


def _unzip(file: str, tree: _Tree) -> None:
    with zipfile.ZipFile(file) as archive:
        for member in archive.infolist():
            mode = member.external_attr >> 16
            if member.filename.endswith("/"):
                tree.add_folder(member.filename)
                continue
            with archive.open(member) as data:
                if stat.S_ISLNK(mode):
                    tree.add_link(member.filename, os.fsdecode(data.read(_LINK_BYTES_MAX)))
                else:
                    tree.add_file(member.filename, data, member.file_size, mode)


class _Tree:
    """A folder that is being filled, within the limits."""

    def __init__(self, root: Path, name: str, max_bytes: int, max_files: int) -> None:
        self._root, self._name = root, name
        self._max_bytes, self._max_files = max_bytes, max_files
        self._folders: set[tuple[str, ...]] = {()}
        self._links: dict[tuple[str, ...], str] = {}
        self._files = 0
        self.bytes = 0
        #: Name of the member that is being added.
        self.current = ""

    def refusal(self, why: str) -> Failure:
        return Failure(f"the artifact {self._name} is refused: {why}", "version")

    def add_folder(self, name: str) -> None:
        self._make_folders(self._parts(name))

    def add_file(self, name: str, data: IO[bytes], size: int, mode: int) -> None:
        path = self._place(name, size)
        path.unlink(missing_ok=True)  # Of two members with one name, the later one counts.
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
        source = self._root.joinpath(*self._parts(target))
        if not source.is_file():
            raise self.refusal(
                f"{name!r} is a hard link to {target!r}, which is not a file in the archive"
            )
        # It counts in full: each replica's copy has it as a file.
        path = self._place(name, source.stat().st_size)
        if path != source:
            path.unlink(missing_ok=True)
            path.hardlink_to(source)

    def add_link(self, name: str, target: str) -> None:
        self._place(name, 0)
        self._links[self._parts(name)] = target

    def make_links(self) -> None:
        for parts, target in self._links.items():
            self.current = "/".join(parts)
            if not target or not self._stays_inside(parts):
                raise self.refusal(
                    f"the link {self.current!r} leads outside the archive, to {target!r}"
                )
            self._root.joinpath(*parts).symlink_to(target)

    def _stays_inside(self, link: tuple[str, ...]) -> bool:
        """Follow a link as the kernel would, through the other links."""
        here, left, hops = [*link[:-1]], [link[-1]], 0
        while left:
            part = left.pop()
            if part == "..":
                if not here:
                    return False
                here.pop()
            elif (target := self._links.get((*here, part))) is not None:
                hops += 1
                if target.startswith("/"):
                    return False
                if hops > _HOPS_MAX:
                    raise self.refusal(f"the link {self.current!r} is part of a loop")
                left.extend(reversed(target.split("/")))
            elif part not in ("", "."):
                here.append(part)
        return True

    def _parts(self, name: str) -> tuple[str, ...]:
        self.current = name
        parts = tuple(part for part in name.split("/") if part not in ("", "."))
        if name.startswith("/") or ".." in parts:
            raise self.refusal(f"the path {name!r} leads outside the archive")
        if len(parts) > _DEPTH_MAX:
            raise self.refusal(f"the path {name[:100]!r} has more than {_DEPTH_MAX} parts")
        return parts

    def _place(self, name: str, size: int) -> Path:
        """Count a member, and make the folders above it."""
        parts = self._parts(name)
        self._make_folders(parts[:-1])
        self._count(size)
        return self._root.joinpath(*parts)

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

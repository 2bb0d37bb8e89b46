"""Packs a file or folder as an artifact. Equal contents give equal bytes, on any machine.

A folder becomes an uncompressed tar archive without times and owners, since compressors differ
between versions. Nothing is written to disk: the bytes are produced once to hash them, and again
if the cluster lacks them.
"""

from __future__ import annotations

import collections
import contextlib
import functools
import hashlib
import os
import stat
import tarfile
from collections.abc import Callable, Container, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from zlayer_native.errors import ConfigError
from zlayer_native.model.packing.credentials import looks_like_credential
from zlayer_native.model.packing.file_names import is_file_name
from zlayer_native.model.packing.selection import select

#: Name of every packed folder, so that renaming the folder doesn't make a new version.
FOLDER_NAME = "folder.tar"
#: Files and folders in a folder. Chosen: five times what a worker unpacks by default.
ENTRIES_MAX = 1_000_000
#: The default of `services.max_unpacked_files`.
_ENTRIES_OF_WORKERS = 200_000
_CHUNK_BYTES = 1 << 20
#: Modification time of every entry: 1980-01-02. Older ones break tools that build zip files.
_MTIME = 315_619_200
_WAY_OUT = "list it in .zlayerignore"
_END = bytes(2 * tarfile.BLOCKSIZE)
#: Paths that a message names.
_NAMED_MAX = 5
#: No file has this hash. An offer of it asks the servers about a size alone.
NO_SHA256 = "0" * 64


class Entry(NamedTuple):
    """A file, link or folder. `name` is its path in the artifact, and `kind` a type of tarfile."""

    name: str
    kind: bytes
    mode: int
    size: int = 0
    target: str = ""


@dataclass(frozen=True)
class Contents:
    """What an artifact will contain, and its size; no file has been read for that."""

    source: Path
    entries: Sequence[Entry]
    size: int

    def largest(self, show: Callable[[int], str]) -> str:
        """Name the files and folders that take the most room; `show` formats their bytes."""
        sizes: collections.Counter[str] = collections.Counter()
        for entry in self.entries:
            sizes[_top_of(entry.name)] += entry.size
        named: list[str] = []
        for top, size in sizes.most_common(_NAMED_MAX):
            names = [one.name for one in self.entries if one.size and _top_of(one.name) == top]
            # As deep as it can be said: data/raw/ for a folder data/ that has nothing else.
            shared = os.path.commonpath(names) if names else top.removesuffix("/")
            if not named or size * 100 >= self.size:
                named.append(f"{shared}{'/' * (len(names) > 1)} ({show(size)})")
        return f"largest in {self.source}: {', '.join(named)}"


@dataclass(frozen=True)
class Packed(Contents):
    """An artifact that can be uploaded. `chunks` reads its bytes from the start."""

    name: str
    sha256: str
    chunks: Callable[[], Iterator[bytes]]
    #: For the user: files that look like credentials, and surprises in the choice of files.
    warnings: Sequence[str]


def pack(
    source: Path, admit: Callable[[Contents], None] | None = None, without: Container[str] = ()
) -> Packed:
    """Hash a file as it is, or a folder as an archive.

    Args:
        source: the file or folder.
        admit: is called before any file is read, and raises if the artifact is too large.
        without: real paths of files that are left out of a folder.

    Raises:
        ConfigError: a file can't be read or packed, or changes meanwhile. `chunks` raises it, too.
    """
    warnings: dict[str, None] = {}
    with _readable(source):
        if source.is_dir():
            root = source.resolve()
            name, entries = FOLDER_NAME, _entries(root, warnings.setdefault)
            entries = [one for one in entries if f"{root}/{one.name}" not in without] or entries
            size = sum(map(_archived_size, entries)) + len(_END)
            chunks = functools.partial(_archive, root, entries)
        elif source.is_file() and is_file_name(source.name):
            name, size = source.name, source.stat().st_size
            entries = [Entry(name, tarfile.REGTYPE, 0o755, size)]
            chunks = functools.partial(_content, str(source), size)
        else:
            source.stat()  # A missing path gets the system's reason.
            raise ConfigError(f"{source} is not a folder, or a regular file with a printable name")
    if admit is not None:
        admit(Contents(source, entries, size))
    digest = hashlib.sha256()
    suspects: list[str] = []
    for chunk in chunks(suspects):
        digest.update(chunk)
    if suspects:
        shown = [os.path.relpath(one, root) if source.is_dir() else name for one in suspects]
        more = f" and {len(shown) - _NAMED_MAX} more" * (len(shown) > _NAMED_MAX)
        warnings.setdefault(
            f"the artifact has what looks like credentials: {', '.join(shown[:_NAMED_MAX])}{more};"
            " artifacts are stored unencrypted, so list these files in .zlayerignore and use"
            " `zlayerd secret put NAME`"
        )
    return Packed(source, entries, size, name, digest.hexdigest(), chunks, [*warnings])


def _entries(root: Path, warn: Callable[[str], None]) -> list[Entry]:
    """List what is packed, each folder before its contents. Sockets and devices are skipped."""
    entries: dict[str, Entry] = {}
    start = len(f"{root}".rstrip("/")) + 1
    for one in select(root, warn):
        name, found = one.path[start:], one.stat(follow_symlinks=False)
        if stat.S_ISDIR(found.st_mode):
            entries[name] = Entry(name, tarfile.DIRTYPE, 0o755)
        elif stat.S_ISLNK(found.st_mode):
            entries[name] = Entry(name, tarfile.SYMTYPE, 0o777, target=_target(root, name))
        elif stat.S_ISREG(found.st_mode):
            mode = 0o755 if found.st_mode & stat.S_IXUSR else 0o644
            entries[name] = Entry(name, tarfile.REGTYPE, mode, found.st_size)
        while (name := name.rpartition("/")[0]) and name not in entries:
            entries[name] = Entry(name, tarfile.DIRTYPE, 0o755)
        if len(entries) > ENTRIES_MAX:
            ((top, count),) = collections.Counter(map(_top_of, entries)).most_common(1)
            raise ConfigError(
                f"{root} has more than {ENTRIES_MAX} files, at least {count} of them in {top};"
                " list some in .zlayerignore"
            )
    if len(entries) > _ENTRIES_OF_WORKERS:
        warn(f"{root} has {len(entries)} files; raise services.max_unpacked_files on workers")
    if all(entry.kind == tarfile.DIRTYPE for entry in entries.values()):
        raise ConfigError(
            f"{root} has no files, or git and .zlayerignore exclude all of them;"
            " a line !PATTERN in .zlayerignore includes files again"
        )
    return [entries[name] for name in sorted(entries, key=os.fsencode)]


def _top_of(name: str) -> str:
    return "".join(name.partition("/")[:2])


def _target(root: Path, name: str) -> str:
    """Return a link's target, which must stay in the folder wherever that is unpacked."""
    link = root / name
    target = str(link.readlink())
    written = Path(os.path.normpath(Path(name).parent / target))
    is_inside = not written.is_absolute() and written.parts[:1] != ("..",)
    if not is_inside or not Path(os.path.realpath(link)).is_relative_to(root):
        raise ConfigError(
            f"{link} is a link to {target}, which is absolute or leads outside the folder;"
            f" replace it with a copy or a relative link, or {_WAY_OUT}"
        )
    return target


def _header(entry: Entry) -> bytes:
    header = tarfile.TarInfo(entry.name)
    header.type, header.mode, header.size = entry.kind, entry.mode, entry.size
    header.linkname, header.mtime = entry.target, _MTIME
    return header.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")


def _archived_size(entry: Entry) -> int:
    text = entry.name + entry.target
    fits_one_block = text.isascii() and len(text) < 100 and entry.size < 1 << 32
    header = tarfile.BLOCKSIZE if fits_one_block else len(_header(entry))
    return header + entry.size + -entry.size % tarfile.BLOCKSIZE


def _archive(
    root: Path, entries: Sequence[Entry], suspects: list[str] | None = None
) -> Iterator[bytes]:
    """Yield the archive in large chunks, however small its files are."""
    buffer = bytearray()
    for entry in entries:
        buffer += _header(entry)
        is_file = entry.kind == tarfile.REGTYPE
        for chunk in _content(f"{root}/{entry.name}", entry.size, suspects) if is_file else ():
            buffer += chunk
            if len(buffer) >= _CHUNK_BYTES:
                yield bytes(buffer)
                buffer.clear()
        buffer += bytes(-entry.size % tarfile.BLOCKSIZE)
    yield bytes(buffer) + _END


def _content(path: str, size: int, suspects: list[str] | None = None) -> Iterator[bytes]:
    """Yield a file's bytes, and add its path to `suspects` if it looks like a credential."""
    with _readable(path), open(path, "rb") as file:  # noqa: PTH123 - a Path takes as long as the read
        chunk = file.read(min(size, _CHUNK_BYTES))
        if suspects is not None and looks_like_credential(path, chunk):
            suspects.append(path)
        while chunk:
            size -= len(chunk)
            yield chunk
            chunk = file.read(min(size, _CHUNK_BYTES))
        if size or file.read(1):
            raise ConfigError(f"{path}: changed while it was being read; try again, or {_WAY_OUT}")


@contextlib.contextmanager
def _readable(path: Path | str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ConfigError(f"{error.filename or path}: can't be read: {error.strerror}") from None

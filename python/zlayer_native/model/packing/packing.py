"""Packs a file or folder as an artifact. Equal contents give equal bytes, on any machine.

A folder becomes an uncompressed tar archive without times and owners, since compressors differ
between versions. Nothing is written to disk: the bytes are produced once to hash them, and again
if the cluster lacks them.
"""

import collections
import contextlib
import functools
import hashlib
import os
import posixpath
import stat
import sys
import tarfile
from collections.abc import Callable, Container, Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from zlayer_native.errors import ConfigError
from zlayer_native.model.packing.checkout import Checkout, with_line_feeds
from zlayer_native.model.packing.credentials import is_credential_name, looks_like_credential
from zlayer_native.model.packing.file_names import is_file_name
from zlayer_native.model.packing.repository import to_git_path
from zlayer_native.model.packing.selection import including_line, select
from zlayer_native.system.windows.attributes import linux_mode, linux_target

#: Name of every packed folder, so that renaming the folder doesn't make a new version.
FOLDER_NAME = "folder.tar"
#: Maximum files and folders in a packed folder: five times what a worker unpacks by default.
ENTRIES_MAX = 1_000_000
#: The default of `services.max_unpacked_files`.
_ENTRIES_OF_WORKERS = 200_000
_CHUNK_BYTES = 1 << 20
#: Modification time of every entry: 1980-01-02. Older ones break tools that build zip files.
_MTIME = 315_619_200
_IGNORE_ADVICE = "list it in .zlayerignore"
_END = bytes(2 * tarfile.BLOCKSIZE)
#: Maximum paths that a message names.
_NAMED_MAX = 5
#: Whether this system has the executable bit; if not, it is read from git.
_HAS_MODES = sys.platform != "win32"
#: No file has this hash. A client offers to upload it just to learn whether the servers accept an
#: artifact of some size.
NO_SHA256 = "0" * 64


class Entry(NamedTuple):
    """A file, link or folder. `name` is its path in the artifact, and `kind` a type of tarfile."""

    name: str
    kind: bytes
    mode: int
    size: int = 0
    target: str = ""
    #: Whether each CRLF of the file is packed as a line feed. `size` is the size after that change.
    has_crlf: bool = False
    #: Whether it is packed empty, as the mount point of another file.
    is_mount_point: bool = False


class _Suspects(NamedTuple):
    """Names of files that are refused, or that the user is warned about."""

    credentials: list[str]
    scripts_with_crlf: list[str]

    def review(self, entry: Entry, start: bytes) -> None:
        if looks_like_credential(entry.name, start):
            self.credentials.append(entry.name)
        is_script = entry.name.endswith(".sh") or (start[:2] == b"#!" and entry.mode == 0o755)
        if is_script and start[: start.find(b"\n") + 1].endswith(b"\r\n"):
            self.scripts_with_crlf.append(entry.name)

    def warnings(self) -> Iterator[str]:
        if self.scripts_with_crlf:
            yield (
                "scripts with CRLF line ends fail on Linux:"
                f" {_abbreviated(self.scripts_with_crlf)}; save them with LF"
            )


def _abbreviated(names: Sequence[str]) -> str:
    more = f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else ""
    return ", ".join(names[:_NAMED_MAX]) + more


@dataclass(frozen=True)
class Contents:
    """An artifact's entries and size, determined without reading any file."""

    source: Path
    entries: Sequence[Entry]
    size: int

    def largest(self, show: Callable[[int], str]) -> str:
        """Name the largest files and folders; `show` formats their sizes."""
        sizes: collections.Counter[str] = collections.Counter()
        for entry in self.entries:
            sizes[_top_level_name(entry.name)] += entry.size
        named: list[str] = []
        for top, size in sizes.most_common(_NAMED_MAX):
            names = [
                entry.name
                for entry in self.entries
                if entry.size and _top_level_name(entry.name) == top
            ]
            # Name the deepest common path: data/raw/ if data/ contains nothing else.
            shared = posixpath.commonpath(names) if names else top.removesuffix("/")
            if not named or size * 100 >= self.size:
                slash = "/" if len(names) > 1 else ""
                named.append(f"{shared}{slash} ({show(size)})")
        return f"largest in {self.source}: {', '.join(named)}"


@dataclass(frozen=True)
class Packed(Contents):
    """An artifact that can be uploaded. `chunks` reads its bytes from the start."""

    name: str
    sha256: str
    chunks: Callable[[], Iterator[bytes]]
    #: For the user: surprises in the choice of files, and scripts that will not run.
    warnings: Sequence[str]


def pack(
    source: Path, admit: Callable[[Contents], None] | None = None, without: Container[str] = ()
) -> Packed:
    """Hash a file as it is, or a folder as an archive.

    Args:
        source: the file or folder.
        admit: called before any file is read; raises if the artifact is too large.
        without: real paths of files that are left out of a folder.

    Raises:
        ConfigError: a file looks like a credential, can't be read or packed, or changes meanwhile.
            `chunks` raises it, too.
    """
    with translate_read_errors(source):
        if source.is_dir():
            return _pack_folder(source, admit, without)
        if not (source.is_file() and is_file_name(source.name)):
            source.stat()  # Raises the system's error for a missing path.
            raise ConfigError(f"{source} is not a folder, or a regular file with a printable name")
        entry = Entry(source.name, tarfile.REGTYPE, 0o755, source.stat().st_size)
    chunks = functools.partial(_content, str(source), entry)
    return _hashed(Contents(source, [entry], entry.size), source.name, chunks, admit, ())


def _pack_folder(
    source: Path, admit: Callable[[Contents], None] | None, without: Container[str]
) -> Packed:
    root = source.resolve()
    warnings: list[str] = []
    selected = (found.path for found in select(root, warnings.append))
    entries = [*entries_of(root, selected, warnings.append).values()]
    if all(entry.kind == tarfile.DIRTYPE for entry in entries):
        raise ConfigError(
            f"{root} has no files, or git and .zlayerignore exclude all of them;"
            " a line !PATTERN in .zlayerignore includes files again"
        )
    kept = [entry for entry in entries if os.path.normpath(f"{root}/{entry.name}") not in without]
    return pack_entries(source, kept or entries, admit, warnings)


def pack_entries(
    folder: Path,
    entries: Iterable[Entry],
    admit: Callable[[Contents], None] | None,
    warnings: Iterable[str],
) -> Packed:
    """Hash some entries of a folder as an archive; raises as `pack`."""
    ordered = sorted(entries, key=lambda entry: os.fsencode(entry.name))
    contents = Contents(folder, ordered, sum(map(_archived_size, ordered)) + len(_END))
    chunks = functools.partial(_archive, folder.resolve(), ordered)
    return _hashed(contents, FOLDER_NAME, chunks, admit, warnings)


def _hashed(
    contents: Contents,
    name: str,
    chunks: Callable[..., Iterator[bytes]],
    admit: Callable[[Contents], None] | None,
    warnings: Iterable[str],
) -> Packed:
    if admit is not None:
        admit(contents)
    digest = hashlib.sha256()
    suspects = _Suspects([], [])
    for chunk in chunks(suspects):
        digest.update(chunk)
    _refuse_credentials(contents.source, suspects.credentials)
    distinct = [*dict.fromkeys([*warnings, *suspects.warnings()])]
    source, entries, size = contents.source, contents.entries, contents.size
    return Packed(source, entries, size, name, digest.hexdigest(), chunks, distinct)


def _refuse_credentials(source: Path, names: Sequence[str]) -> None:
    """Raise `ConfigError` unless `.zlayerignore` asks for each of these files of an artifact."""
    folder = (source if source.is_dir() else source.parent).resolve()
    with translate_read_errors(folder):
        refused = [name for name in names if not _is_requested(folder, name)]
    if refused:
        raise ConfigError(
            "nothing was uploaded, because artifacts are stored unencrypted, and this looks like"
            f" credentials: {_abbreviated(refused)}. Pass credentials with `zlayerd secret put`,"
            f" and leave each file out with a line such as `/{refused[0]}` in"
            f" {folder / '.zlayerignore'}; to upload it anyway, write `!/{refused[0]}` there"
        )


def _is_requested(folder: Path, name: str) -> bool:
    """Whether a `!` line names a credential. `!*.pem` does, but `!src/**` and `!*.json` don't."""
    line = including_line(folder, name)
    written = line.removeprefix("!").rpartition("/")[2].rstrip()
    return bool(line) and ("*" not in written or is_credential_name(written.rstrip("*")))


def entries_of(root: Path, paths: Iterable[str], warn: Callable[[str], None]) -> dict[str, Entry]:
    """Describe paths below `root` and their parents, by name. Sockets and devices are skipped."""
    entries: dict[str, Entry] = {}
    start = len(to_git_path(root).rstrip("/")) + 1
    checkout = None if _HAS_MODES else Checkout(to_git_path(root), warn)
    for path in paths:
        name = to_git_path(path)[start:]
        status = os.lstat(path)
        if stat.S_ISDIR(status.st_mode):
            entries[name] = Entry(name, tarfile.DIRTYPE, 0o755)
        elif stat.S_ISLNK(status.st_mode):
            entries[name] = Entry(name, tarfile.SYMTYPE, 0o777, target=_target(root, name))
        elif stat.S_ISREG(status.st_mode) and checkout is not None:
            entries[name] = _as_on_linux(root, name, checkout)
        elif stat.S_ISREG(status.st_mode):
            mode = 0o755 if status.st_mode & stat.S_IXUSR else 0o644
            entries[name] = Entry(name, tarfile.REGTYPE, mode, status.st_size)
        while (name := name.rpartition("/")[0]) and name not in entries:
            entries[name] = Entry(name, tarfile.DIRTYPE, 0o755)
        if len(entries) > ENTRIES_MAX:
            ((top, count),) = collections.Counter(map(_top_level_name, entries)).most_common(1)
            raise ConfigError(
                f"{root} has more than {ENTRIES_MAX} files, at least {count} of them in {top};"
                " list some in .zlayerignore"
            )
    if len(entries) > _ENTRIES_OF_WORKERS:
        warn(f"{root} has {len(entries)} files; raise services.max_unpacked_files on workers")
    return entries


def _top_level_name(name: str) -> str:
    return "".join(name.partition("/")[:2])


def _as_on_linux(root: Path, name: str, checkout: Checkout) -> Entry:
    """Return the entry that a plain file on Windows would have on Linux."""
    path = root / name
    status = path.stat()  # The size in a folder's listing may be out of date there.
    if (tracked := checkout.tracked(to_git_path(path))) is None:
        mode = stat.S_IMODE(linux_mode(str(path), status.st_mode))
        return Entry(name, tarfile.REGTYPE, mode, status.st_size)
    if tracked.is_link:
        text = path.read_bytes().decode(errors="surrogateescape")
        return Entry(name, tarfile.SYMTYPE, 0o777, target=_target(root, name, text))
    mode = 0o755 if tracked.is_executable else 0o644
    size = status.st_size
    if tracked.was_converted:
        size = sum(map(len, with_line_feeds(_chunks(str(path)))))
    return Entry(name, tarfile.REGTYPE, mode, size, has_crlf=tracked.was_converted)


def _target(root: Path, name: str, text: str = "") -> str:
    """Return a link's target, which must stay in the folder wherever that is unpacked."""
    link = root / name
    text = text or str(link.readlink())
    target = linux_target(text) if sys.platform == "win32" else str(PurePosixPath(text))
    written = PurePosixPath(posixpath.normpath(PurePosixPath(name).parent / target))
    is_inside = not written.is_absolute() and written.parts[:1] != ("..",)
    if not is_inside or not Path(os.path.realpath(link)).is_relative_to(root):
        raise ConfigError(
            f"{link} is a link to {target}, which is absolute or leads outside the folder;"
            f" replace it with a copy or a relative link, or {_IGNORE_ADVICE}"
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
    root: Path, entries: Sequence[Entry], suspects: _Suspects | None = None
) -> Iterator[bytes]:
    """Yield the archive in large chunks, however small its files are."""
    buffer = bytearray()
    for entry in entries:
        buffer += _header(entry)
        is_file = entry.kind == tarfile.REGTYPE and not entry.is_mount_point
        for chunk in _content(f"{root}/{entry.name}", entry, suspects) if is_file else ():
            buffer += chunk
            if len(buffer) >= _CHUNK_BYTES:
                yield bytes(buffer)
                buffer.clear()
        buffer += bytes(-entry.size % tarfile.BLOCKSIZE)
    yield bytes(buffer) + _END


def _content(path: str, entry: Entry, suspects: _Suspects | None = None) -> Iterator[bytes]:
    """Yield the bytes of a file's entry, and let `suspects` review the first of them."""
    remaining = entry.size
    with translate_read_errors(path), contextlib.closing(_chunks(path, remaining)) as chunks:
        for chunk in with_line_feeds(chunks) if entry.has_crlf else chunks:
            if suspects is not None:
                suspects.review(entry, chunk)
                suspects = None
            if (remaining := remaining - len(chunk)) < 0:
                break
            if chunk:
                yield chunk
    if remaining:
        raise ConfigError(
            f"{path}: changed while it was being read; try again, or {_IGNORE_ADVICE}"
        )


def _chunks(path: str, size: int = _CHUNK_BYTES) -> Generator[bytes]:
    """Yield a file in chunks; an empty file has one. `size` saves large buffers for small files."""
    with open(path, "rb") as file:  # noqa: PTH123 - a Path takes as long as the read
        chunk_size = min(size + 1, _CHUNK_BYTES)
        yield file.read(chunk_size)
        while chunk := file.read(chunk_size):
            yield chunk


@contextlib.contextmanager
def translate_read_errors(path: Path | str) -> Iterator[None]:
    """Raise an `OSError` as a `ConfigError` that names its file, or else `path`."""
    try:
        yield
    except OSError as error:
        raise ConfigError(f"{error.filename or path}: can't be read: {error.strerror}") from None

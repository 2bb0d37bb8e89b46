"""Which files in a task's folder are new or changed. Each function blocks, and follows no link.

A *manifest* has a short hash for each entry of an artifact's copy, as it was before any task ran.
"""

import contextlib
import heapq
import math
import os
import stat
import time
from collections.abc import Callable, Container, Sequence
from io import BufferedReader
from typing import NamedTuple, cast
lazy import hashlib

from zlayer_native.system.files.folders import Entry, Folder

_HASH_BYTES = 8
#: Maximum names in `FileStats`, and maximum bytes of each; the servers have the same limits.
NAMES_MAX, _NAME_BYTES_MAX = 3, 200
#: Nanoseconds by which the times of files may lag behind the clock.
_TICK_NS = 12_000_000
#: Files that tools write on their own. They are kept like all others, but are not reported.
_BY_TOOLS = frozenset(
    [
        "__pycache__",
        ".cache",
        ".config",
        ".local",
        ".npm",
        ".nv",
        ".triton",
        ".ipython",
        ".pytest_cache",
        ".mypy_cache",
        ".ruff_cache",
        ".bash_history",
        ".python_history",
        ".lesshst",
        ".viminfo",
    ]
)

type IsNew = Callable[[Entry], bool]


class FileStats(NamedTuple):
    """The number, size and names of the files that are worth reporting."""

    files: int = 0
    size: int = 0
    #: Names of the largest files.
    names: Sequence[str] = ()


def file_clock_ns() -> int:
    """Return the time that a file would get now."""
    return time.clock_gettime_ns(5)  # CLOCK_REALTIME_COARSE


def _hash(entry: Entry) -> bytes:
    status = entry.status
    facts = (
        () if stat.S_ISDIR(status.st_mode) else (status.st_ino, status.st_size, status.st_mtime_ns)
    )
    text = os.fsencode(f"{entry.name}\0{status.st_mode}{facts}")
    return hashlib.blake2b(text, digest_size=_HASH_BYTES).digest()


def _skip(*_: object) -> None:
    """Ignore an unreadable entry, which is neither counted nor deleted."""


def has_reliable_mtime(status: os.stat_result) -> bool:
    """Return False for a recent entry of a file system whose timestamps are whole seconds.

    Another write in the same second would go unnoticed there.
    """
    return bool(status.st_mtime_ns % 10**9) or status.st_mtime_ns < time.time_ns() - 2 * 10**9


def digest(root: Folder, name: str) -> str:
    """Return the SHA-256 of a regular file."""
    with root.read(name) as file:
        return hashlib.file_digest(cast("BufferedReader", file), "sha256").hexdigest()


def manifest_of(root: Folder, is_listed: Callable[[Entry], bool] = lambda _: True) -> bytes:
    """Return a folder's manifest, after waiting until any write would change a file's mtime."""
    hashes = bytearray()
    newest = 0
    for entry in filter(is_listed, root.walk(on_error=_skip)):
        if has_reliable_mtime(entry.status):  # Any other entry counts as new.
            hashes += _hash(entry)
            newest = max(newest, entry.status.st_mtime_ns)
    if newest >= file_clock_ns():
        time.sleep(_TICK_NS / 1e9)
    return bytes(hashes)


def differs_from_manifest(manifest: bytes) -> IsNew:
    """Return a predicate for the entries that differ from a manifest."""
    known = {
        manifest[offset : offset + _HASH_BYTES] for offset in range(0, len(manifest), _HASH_BYTES)
    }
    return lambda entry: not known or _hash(entry) not in known


def count(
    root: Folder, is_new: IsNew, skipped: Container[str] = (), within_secs: float = math.inf
) -> FileStats:
    """Count the new files within a time limit, excluding `skipped` and everything below it."""
    files = size = 0
    deadline = time.monotonic() + within_secs
    largest: list[tuple[int, str]] = []

    def counts(entry: Entry) -> bool:
        return entry.base not in _BY_TOOLS and entry.name not in skipped

    for entry in root.walk(enters=counts, on_error=_skip):
        if stat.S_ISREG(entry.status.st_mode) and counts(entry) and is_new(entry):
            files += 1
            size += entry.status.st_size
            if entry.name.isprintable() and len(entry.name.encode()) <= _NAME_BYTES_MAX:
                largest = heapq.nsmallest(
                    NAMES_MAX, [*largest, (-entry.status.st_size, entry.name)]
                )
        if time.monotonic() > deadline:
            break
    return FileStats(files, size, [name for _, name in largest])


def prune(root: Folder, is_new: IsNew) -> None:
    """Delete the entries that are not new. A folder stays if something is left in it.

    Nothing is deleted while a file system is mounted at or below the root.
    """
    if root.mounts():
        return
    for entry in root.walk(folders_last=True, crosses_mounts=False, on_error=_skip):
        if not is_new(entry):
            remove = os.rmdir if stat.S_ISDIR(entry.status.st_mode) else os.unlink
            with contextlib.suppress(OSError):
                remove(entry.base, dir_fd=entry.parent)


def disk_space(root: Folder) -> int | None:
    """Return the disk space below a folder; None if it is empty. Mounts take none."""
    total: int | None = None
    for entry in root.walk(crosses_mounts=False, on_error=_skip):
        total = (total or 0) + entry.status.st_blocks * 512
    return 0 if total is None and root.mounts() else total

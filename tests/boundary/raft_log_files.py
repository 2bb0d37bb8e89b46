"""Helpers for tests of a `RaftLog`'s files."""

import contextlib
import resource
from collections.abc import Iterator
from pathlib import Path


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@contextlib.contextmanager
def disk_limit(file_bytes: int) -> Iterator[None]:
    """Make writes beyond this offset of any file fail, as they do on a full disk."""
    original = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (file_bytes, original[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, original)

"""Reads files and standard input with a size limit, so that `/dev/zero` is rejected quickly."""

import contextlib
import errno
import stat
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

#: Maximum bytes of a certificate or key file. A system's CA bundle has a quarter of a MiB.
PEM_BYTES_MAX = 16 * 1024 * 1024


@contextlib.contextmanager
def opened(file: Path) -> Iterator[BinaryIO]:
    """Open a file to read; `-` is standard input.

    Raises:
        OSError: it can't be opened.
    """
    if str(file) != "-":
        with file.open("rb") as stream:
            yield stream
    elif sys.stdin is None:
        raise OSError(errno.EBADF, "is closed", "-")
    else:
        yield sys.stdin.buffer


def read_limited(file: Path, limit: int) -> bytes:
    """Read a file of at most `limit` bytes; `-` is standard input.

    Raises:
        OSError: it can't be read, or is larger (EFBIG).
    """
    with opened(file) as stream:
        content = stream.read(limit + 1)
    if len(content) > limit:
        raise too_large(file, limit)
    return content


def check_size(file: Path, limit: int) -> None:
    """Check a file that a library will read to its end. A pipe is left unread.

    Raises:
        OSError: it can't be read, or has more than `limit` bytes (EFBIG).
    """
    if not stat.S_ISFIFO(file.stat().st_mode):
        read_limited(file.absolute(), limit)


def too_large(file: Path, limit: int) -> OSError:
    """Make the error for a file of more than `limit` bytes."""
    return OSError(errno.EFBIG, f"is larger than the limit of {limit:,} bytes", str(file))

"""Writes a file completely, or not at all."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from zlayer_native.system.files import presence
from zlayer_native.system.files.new_file import create_private

#: What pipes, compressing files and objects with only `write` raise when they are repositioned.
_NOT_SEEKABLE = (OSError, ValueError, AttributeError)


@contextlib.contextmanager
def whole_file(path: Path) -> Iterator[BinaryIO]:
    """Yield a private file that replaces `path` if the block succeeds.

    If `path` is a device or a pipe, it is opened and written directly.
    """
    if presence.exists(path) and not presence.is_file(path):
        with path.open("wb") as file:
            yield file
        return
    path = path.resolve()
    partial = path.with_name(f".{path.name[:200]}.{os.urandom(4).hex()}")
    try:
        with os.fdopen(create_private(partial), "wb") as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        partial.replace(path)
    finally:
        partial.unlink(missing_ok=True)


@contextlib.contextmanager
def undone_on_error(file: BinaryIO) -> Iterator[BinaryIO]:
    """Yield an open file, and remove what the block has appended to it if the block fails.

    A pipe, or any other file that can't be truncated, keeps what was written.
    """
    size = None
    with contextlib.suppress(*_NOT_SEEKABLE):
        position = file.tell()
        size = file.seek(0, os.SEEK_END)
        file.seek(position)
    try:
        yield file
    except BaseException:
        if size is not None:
            with contextlib.suppress(*_NOT_SEEKABLE):
                file.truncate(size)
                file.seek(position)
        raise

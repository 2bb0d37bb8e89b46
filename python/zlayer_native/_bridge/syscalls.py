"""Functions of `os` that some builds of Python lack. Wraps `rust/zlayer-py/src/syscalls.rs`.

conda-forge's builds have no `memfd_create` or `pidfd_open`, and CPython 3.11 on musl has no
extended attributes. `setns` came with Python 3.12.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from zlayer_native import _native

memfd_create = _native.memfd_create
pidfd_open = _native.pidfd_open
setns = _native.setns


def getxattr(file: int | Path, name: str) -> bytes:
    """Return the value of an extended attribute."""
    with _named_in_errors(file) as target:
        return _native.getxattr(target, _c_string(name))


def listxattr(file: int | Path) -> list[str]:
    """Return the names of a file's extended attributes."""
    with _named_in_errors(file) as target:
        return [os.fsdecode(name) for name in _native.listxattr(target).split(b"\0")[:-1]]


def setxattr(file: int | Path, name: str, value: bytes) -> None:
    """Set an extended attribute."""
    with _named_in_errors(file) as target:
        _native.setxattr(target, _c_string(name), value)


@contextlib.contextmanager
def _named_in_errors(file: int | Path) -> Iterator[int | bytes]:
    try:
        yield file if isinstance(file, int) else _c_string(file)
    except OSError as error:
        error.filename = file if isinstance(file, int) else str(file)
        raise


def _c_string(text: str | Path) -> bytes:
    if b"\0" in (encoded := os.fsencode(text)):
        raise ValueError("embedded null byte")
    return encoded

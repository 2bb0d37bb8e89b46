"""`getxattr`, `listxattr` and `setxattr` of `os`, which CPython 3.11 lacks on musl."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

#: Linux's limit for a value, and for the list of a file's names.
_BYTES_MAX = 65_536


def _c_string(text: str | Path) -> bytes:
    if b"\0" in (encoded := os.fsencode(text)):
        raise ValueError("embedded null byte")
    return encoded


def _call(function: str, file: int | Path, *names: str, value: bytes | None = None) -> bytes:
    """Call libc to write `value`; without one, return what the function has read."""
    import ctypes

    libc = ctypes.CDLL(None, use_errno=True)
    call = libc[f"f{function}" if isinstance(file, int) else function]
    which = (file if isinstance(file, int) else _c_string(file), *map(_c_string, names))
    answer = ctypes.create_string_buffer(_BYTES_MAX)
    if value is None:
        call.restype = ctypes.c_ssize_t
        size = call(*which, answer, ctypes.c_size_t(_BYTES_MAX))
    else:
        size = call(*which, value, ctypes.c_size_t(len(value)), 0)
    if size < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(file))
    return ctypes.string_at(answer, size)


def _get(file: int | Path, name: str) -> bytes:
    return _call("getxattr", file, name)


def _list(file: int | Path) -> list[str]:
    return [os.fsdecode(name) for name in _call("listxattr", file).split(b"\0")[:-1]]


def _set(file: int | Path, name: str, value: bytes) -> None:
    _call("setxattr", file, name, value=value)


getxattr: Callable[[int | Path, str], bytes] = getattr(os, "getxattr", _get)
listxattr: Callable[[int | Path], list[str]] = getattr(os, "listxattr", _list)
setxattr: Callable[[int | Path, str, bytes], None] = getattr(os, "setxattr", _set)

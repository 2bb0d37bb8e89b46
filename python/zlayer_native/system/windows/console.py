"""The console as a terminal: UTF-8 and escape sequences in both directions."""

import contextlib
import ctypes
import io
import os
import sys
from collections.abc import Iterator

from zlayer_native.system.windows.calls import call, handle

#: Console input flags. `_COOKED`: Ctrl-C as a signal, line editing and echo. `_KEY_SEQUENCES`: keys
#: arrive as escape sequences.
_COOKED, _KEY_SEQUENCES = 0x7, 0x200
#: Console output flags. `_SEQUENCES`: interpret control characters and escape sequences.
#: `_NO_AUTO_RETURN`: a line feed keeps its column.
_SEQUENCES, _NO_AUTO_RETURN = 0x5, 0x8
_UTF_8 = 65001
_KEYS_MAX = 4096


def _handle(descriptor: int) -> ctypes.c_void_p:
    return handle("kernel32.GetStdHandle", -10 - descriptor)


def _mode(descriptor: int) -> int | None:
    mode = ctypes.c_uint32()
    try:
        call("kernel32.GetConsoleMode", _handle(descriptor), ctypes.byref(mode))
    except OSError:
        return None
    return mode.value


def _set_mode(descriptor: int, mode: int) -> None:
    with contextlib.suppress(OSError):  # The console is closed, or is older than Windows 10.
        call("kernel32.SetConsoleMode", _handle(descriptor), mode)


def is_console(descriptor: int) -> bool:
    """Whether a standard stream is a console. `os.isatty` is also true for NUL."""
    return _mode(descriptor) is not None


def prepare_output() -> None:
    """Write UTF-8 with line feeds to files and pipes, and let a console show colours."""
    for descriptor, stream in ((1, sys.stdout), (2, sys.stderr)):
        if isinstance(stream, io.TextIOWrapper):
            encoding = None if "PYTHONIOENCODING" in os.environ else "utf-8"
            stream.reconfigure(encoding=encoding, errors=stream.errors, newline="\n")
        if (mode := _mode(descriptor)) is not None:
            _set_mode(descriptor, mode | _SEQUENCES)


@contextlib.contextmanager
def utf8_output() -> Iterator[None]:
    """Make the console decode output as UTF-8 instead of its code page."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):  # There is no console.
            before = call("kernel32.GetConsoleOutputCP")
            call("kernel32.SetConsoleOutputCP", _UTF_8)
            stack.callback(call, "kernel32.SetConsoleOutputCP", before)
        yield


@contextlib.contextmanager
def raw_terminal() -> Iterator[None]:
    """Pass every key through, including Ctrl-C and Ctrl-Z."""
    with contextlib.ExitStack() as stack:
        for descriptor, off, on in ((0, _COOKED, _KEY_SEQUENCES), (1, 0, _NO_AUTO_RETURN)):
            if (mode := _mode(descriptor)) is not None:
                stack.callback(_set_mode, descriptor, mode)
                _set_mode(descriptor, mode & ~off | on)
        yield


def read_input(bytes_max: int) -> bytes:
    """Wait for standard input, and return it as a Linux terminal would; empty at its end."""
    if (mode := _mode(0)) is None:
        return os.read(0, bytes_max)
    keys = _read_console()
    if keys and "\ud800" <= keys[-1] <= "\udbff":  # The first half of a surrogate pair.
        keys += _read_console()
    if mode & _COOKED:
        keys = "" if keys.startswith("\x1a") else keys.replace("\r\n", "\n")  # Ctrl-Z ends it.
    return keys.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace").encode()


def _read_console() -> str:
    keys, count = ctypes.create_unicode_buffer(_KEYS_MAX), ctypes.c_uint32()
    call("kernel32.ReadConsoleW", _handle(0), keys, _KEYS_MAX, ctypes.byref(count), None)
    return ctypes.wstring_at(keys, count.value)


def waiting_input() -> int:
    """Return the number of bytes in the pipe of standard input; raises `OSError`."""
    count = ctypes.c_uint32()
    call("kernel32.PeekNamedPipe", _handle(0), None, 0, None, ctypes.byref(count), None)
    return count.value

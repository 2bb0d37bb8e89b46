"""Files that only this user may open. Windows ignores modes: a file gets its folder's rights."""

import ctypes
import os
import sys
from pathlib import Path
lazy import msvcrt

from zlayer_native.system.windows.calls import call, handle

_TOKEN_QUERY, _TOKEN_USER = 0x8, 1
_GENERIC_WRITE, _CREATE_NEW, _ATTRIBUTE_NORMAL = 0x4000_0000, 1, 0x80


class _SecurityAttributes(ctypes.Structure):
    _fields_ = (
        ("length", ctypes.c_uint32),
        ("descriptor", ctypes.c_void_p),
        ("is_inherited", ctypes.c_int),
    )


def create(path: Path | str) -> int:
    """Make a new file that is private from its first byte; return a descriptor for writing.

    Raises:
        OSError: the name is taken, or the file can't be made.
    """
    if sys.platform != "win32":
        raise NotImplementedError
    descriptor = ctypes.c_void_p()
    # Nothing is inherited, and this user has full access.
    rights = f"D:P(A;;FA;;;{_own_sid()})"
    convert = "advapi32.ConvertStringSecurityDescriptorToSecurityDescriptorW"
    call(convert, rights, 1, ctypes.byref(descriptor), None)
    try:
        attributes = _SecurityAttributes(ctypes.sizeof(_SecurityAttributes), descriptor, False)
        options = (
            _GENERIC_WRITE,
            0,
            ctypes.byref(attributes),
            _CREATE_NEW,
            _ATTRIBUTE_NORMAL,
            None,
        )
        file = handle("kernel32.CreateFileW", os.fspath(path), *options)
    finally:
        ctypes.windll.kernel32.LocalFree(descriptor)
    return msvcrt.open_osfhandle(file.value or 0, os.O_WRONLY | os.O_BINARY | os.O_NOINHERIT)


def _own_sid() -> str:
    if sys.platform != "win32":
        raise NotImplementedError
    token, text, size = ctypes.c_void_p(), ctypes.c_wchar_p(), ctypes.c_uint32()
    user = (ctypes.c_void_p * 32)()  # A pointer to the id, and room for the longest one.
    call("advapi32.OpenProcessToken", ctypes.c_void_p(-1), _TOKEN_QUERY, ctypes.byref(token))
    try:
        buffer = (user, ctypes.sizeof(user), ctypes.byref(size))
        call("advapi32.GetTokenInformation", token, _TOKEN_USER, *buffer)
        call("advapi32.ConvertSidToStringSidW", ctypes.c_void_p(user[0]), ctypes.byref(text))
        return text.value or ""
    finally:
        ctypes.windll.kernel32.LocalFree(text)
        call("kernel32.CloseHandle", token)

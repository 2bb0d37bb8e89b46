"""Calls of Windows API functions that Python does not offer."""

import ctypes
import sys
from typing import Any

_INVALID_HANDLE = ctypes.c_void_p(-1).value


def call(name: str, *arguments: object, returns: Any = ctypes.c_int) -> Any:
    """Call a function such as `kernel32.CloseHandle`, and return its result.

    Raises:
        OSError: it has returned zero, or an invalid handle.
    """
    if sys.platform != "win32":
        raise NotImplementedError(name)
    library, _, symbol = name.partition(".")
    function = ctypes.WinDLL(library, use_last_error=True)[symbol]
    function.restype = returns
    if (result := function(*arguments)) in (0, None, _INVALID_HANDLE):
        raise ctypes.WinError(ctypes.get_last_error())
    return result


def handle(name: str, *arguments: object) -> ctypes.c_void_p:
    """Call a function that returns a handle; raises as `call`."""
    return ctypes.c_void_p(call(name, *arguments, returns=ctypes.c_void_p))


def wait_for_process(pid: int) -> None:
    """Return when a process has ended."""
    synchronize, for_ever = 0x0010_0000, ctypes.c_uint32(0xFFFF_FFFF)
    try:
        process = handle("kernel32.OpenProcess", synchronize, False, pid)
    except OSError as error:
        if isinstance(error, PermissionError):
            raise
        return
    if sys.platform == "win32":  # It returns zero on success, so `call` can't be used.
        ctypes.windll.kernel32.WaitForSingleObject(process, for_ever)
    call("kernel32.CloseHandle", process)

"""The operating system's message for a socket error."""

import os
import sys
lazy import ctypes


def reason_of(error: OSError) -> str:
    """Return the system's message for the error's `errno`, since asyncio replaces `strerror`."""
    if sys.platform == "win32":  # `strerror` knows no errors of sockets there.
        return ctypes.FormatError(error.winerror or error.errno or 0).rstrip(".")
    return os.strerror(error.errno or 0)

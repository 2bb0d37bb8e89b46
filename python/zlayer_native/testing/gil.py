"""Hold the GIL on purpose, to test what depends on it."""

import ctypes
import time


def hold_gil(seconds: float) -> None:
    """Hold the GIL for `seconds` in one C call: no other Python thread and no event loop runs.

    Does what a slow regular expression or a C extension that never releases the GIL does to a
    process. POSIX only.
    """
    # PyDLL, unlike CDLL, keeps the GIL while the C function runs.
    poll = ctypes.PyDLL(None).poll
    deadline = time.monotonic() + seconds
    # Repeats only if a signal interrupted the call.
    while (left := deadline - time.monotonic()) > 0:
        poll(None, ctypes.c_ulong(0), ctypes.c_int(max(1, int(left * 1000))))

"""Waits that Ctrl-C can end. On Windows, a signal interrupts neither a socket nor a lock."""

import io
import math
import socket
import time
from typing import Any

#: Seconds after which a wait lets Python run its signal handlers.
SLICE_SECS = 0.2


class InterruptibleSocket:
    """Wraps a socket for a reader that only calls `makefile`, as `http.client` does."""

    def __init__(self, wrapped: socket.socket) -> None:
        self._socket = wrapped

    def makefile(self, _mode: str) -> io.BufferedReader:
        """Return a file for reading, with the socket's timeout."""
        return io.BufferedReader(_Reader(self._socket))


class _Reader(io.RawIOBase):
    def __init__(self, wrapped: socket.socket) -> None:
        self._socket = wrapped
        # This file only keeps the socket open. Reads go to the socket itself, since the file is
        # unusable after a timeout.
        self._file = wrapped.makefile("rb", buffering=0)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        timeout = self._socket.gettimeout()
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        self._socket.settimeout(SLICE_SECS)
        try:
            while True:
                try:
                    return self._socket.recv_into(buffer)
                except TimeoutError:
                    if time.monotonic() >= deadline:
                        raise
        finally:
            self._socket.settimeout(timeout)

    def close(self) -> None:
        self._file.close()
        super().close()

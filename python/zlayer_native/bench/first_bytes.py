"""Measures when small processes start running, for benchmarks."""

import os
import select
import signal
import time
from pathlib import Path
from typing import Self

from zlayer_native.errors import CoreError

#: Timeout in seconds for the processes to run; far more than thousands need.
_WAIT_SECS = 120.0


class FirstBytes:
    """Pipe that processes write one byte to as soon as they run; they sleep after that."""

    def __init__(self, path: Path) -> None:
        os.mkfifo(path)
        # Also open for writing, so that there is no EOF when a writer closes it.
        self._pipe = os.open(path, os.O_RDWR | os.O_NONBLOCK)
        self.command = ["/bin/sh", "-c", 'echo >"$0"; exec sleep 2147483647', str(path)]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._pipe)

    def wait(self, count: int = 1) -> int:
        """Wait until `count` processes have written; return the monotonic time in nanoseconds.

        Raises:
            CoreError: they did not all write in time.
        """
        poll = select.poll()
        poll.register(self._pipe, select.POLLIN)
        deadline = time.monotonic() + _WAIT_SECS
        while count > 0:
            left_ms = (deadline - time.monotonic()) * 1000
            if left_ms <= 0 or not poll.poll(left_ms):
                raise CoreError(f"{count} processes are still not running after {_WAIT_SECS:g} s")
            count -= len(os.read(self._pipe, count))
        return time.monotonic_ns()

    def spawn(self) -> float:
        """Start the process without a cluster; return the milliseconds to its byte."""
        began_ns = time.monotonic_ns()
        pid = os.posix_spawn(self.command[0], self.command, os.environ)
        try:
            return (self.wait() - began_ns) / 1e6
        finally:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)

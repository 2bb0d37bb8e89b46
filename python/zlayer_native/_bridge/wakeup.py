"""Wake-ups of the event loop for a Rust queue, through an eventfd.

Rust never calls a Python function. It fills a bounded queue and makes a file descriptor readable;
the loop then drains the queue in one go.
"""

import asyncio
import os
from collections.abc import Callable

from zlayer_native.system.process_bound import check_process


class Wakeup:
    """Call `drain` on the running loop whenever `fd` becomes readable, until `close`."""

    def __init__(self, fd: int, drain: Callable[[], None]) -> None:
        self._process = os.getpid()
        self._fd = fd
        self._drain = drain
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(fd, self._on_readable)

    def _on_readable(self) -> None:
        try:
            # Reset before draining, so that anything queued later wakes the loop again.
            os.read(self._fd, 8)
        except BlockingIOError:
            return
        self._drain()

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child of the one that created this object."""
        return os.getpid() != self._process

    def check(self) -> None:
        """Refuse to be used in a forked child, where the queue's threads do not exist.

        Raises:
            ForkedProcess: this is a forked child.
        """
        check_process(self._process)

    def close(self) -> None:
        """Stop watching; the descriptor stays with its owner.

        Does nothing on a closed loop, or in a forked child, which shares the parent's selector.
        """
        if not self.is_inherited and not self._loop.is_closed():
            self._loop.remove_reader(self._fd)

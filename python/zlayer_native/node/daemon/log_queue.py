"""A daemon's standard error, behind a bounded queue.

A write to a pipe, a journal or a disk can block for ever. So one thread makes all those writes,
and lines that do not fit into its queue are dropped and counted.
"""

import contextlib
import io
import os
import select
import sys
import threading
from collections import deque
from collections.abc import Iterator
from typing import TextIO, cast

from zlayer_native.system.log import get_logger

#: Maximum characters that wait to be written: about 5,000 lines.
_QUEUED_MAX = 1 << 20
#: Seconds that an exiting daemon waits for its queued log lines to be written.
_DRAIN_SECS = 5.0

_log = get_logger("zlayer.daemon")


class QueuedStream(io.TextIOBase):
    """A text stream whose writes never wait for the descriptor of `stream`.

    Attributes:
        dropped: the number of lines that were lost so far.
    """

    def __init__(self, stream: TextIO) -> None:
        self._stream, self._descriptor = stream, stream.fileno()
        self._changed = threading.Condition()
        #: Whole lines. Each stays here until it has been written.
        self._lines: deque[str] = deque()
        self._queued_characters = 0
        self._unfinished_line = ""
        self._has_ended = False
        self.dropped = 0
        self._reported_dropped = 0
        threading.Thread(target=self._run, name="zlayer-stderr", daemon=True).start()

    def fileno(self) -> int:  # noqa: D102 - see io
        return self._descriptor

    def isatty(self) -> bool:  # noqa: D102 - see io
        return self._stream.isatty()

    def writable(self) -> bool:  # noqa: D102 - see io
        return True

    def write(self, text: str) -> int:
        """Queue the lines that this text completes, or drop them if the queue is full."""
        with self._changed:
            lines, newline, rest = (self._unfinished_line + text).rpartition("\n")
            self._unfinished_line = rest[:_QUEUED_MAX]
            lines += newline
            if self._has_ended:
                self._send(lines)
            elif self._queued_characters + len(lines) > _QUEUED_MAX:
                self.dropped += lines.count("\n")
            elif lines:
                self._lines.append(lines)
                self._queued_characters += len(lines)
                self._changed.notify_all()
        return len(text)

    def end(self, secs: float) -> bool:
        """Wait for the queue to empty; return whether it has. If so, later writes are direct."""
        with self._changed:
            self._has_ended = self._changed.wait_for(lambda: not self._lines, secs)
            self._changed.notify_all()
            return self._has_ended

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._lines or self._has_ended)
                if self._has_ended:
                    return
                lines = self._lines[0]
            is_written = self._send(lines)
            with self._changed:
                self._queued_characters -= len(lines)
                self.dropped += 0 if is_written else lines.count("\n")
                has_caught_up = is_written and len(self._lines) == 1
                unreported = self.dropped - self._reported_dropped if has_caught_up else 0
                self._reported_dropped += unreported
            if unreported:  # Outside the lock, because `logging` takes its own first.
                _log.error("log lines were dropped: standard error was blocked", count=unreported)
            with self._changed:
                self._lines.popleft()
                self._changed.notify_all()

    def _send(self, lines: str) -> bool:
        """Write to the descriptor, bypassing Python's buffer and its lock; return success."""
        data = lines.encode(self._stream.encoding, "backslashreplace")
        while data:
            try:
                data = data[os.write(self._descriptor, data) :]
            except BlockingIOError:  # Another process has made the shared descriptor non-blocking.
                select.select([], [self._descriptor], [])
            except OSError:
                return False
        return True


@contextlib.contextmanager
def queued_stderr() -> Iterator[None]:
    """Put `sys.stderr` behind a queue, with the log, warnings and tracebacks that go there.

    If standard error is still blocked when the block ends, the queue stays in place, so that later
    writes can't keep the process from exiting.
    """
    original = sys.stderr
    try:
        queued = QueuedStream(original)
    except AttributeError, io.UnsupportedOperation:  # It is closed or in memory.
        yield
        return
    sys.stderr = cast("TextIO", queued)
    try:
        yield
    finally:
        if queued.end(_DRAIN_SECS):
            sys.stderr = original


def lines_dropped() -> int:
    """Return the number of log lines that were dropped because standard error was blocked."""
    return sys.stderr.dropped if isinstance(sys.stderr, QueuedStream) else 0

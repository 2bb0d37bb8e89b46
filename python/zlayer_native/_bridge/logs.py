"""Forwards the core's log to `logging`, under the loggers `zlayer_native.core.<module>`.

A thread drains the core's bounded queue, so that a busy event loop delays no line. The remaining
lines are written when the process exits.
"""

import atexit
import logging
import os
import select
import threading

from zlayer_native._native import drain_logs, start_logs
from zlayer_native.system.log import PACKAGE_LOGGERS, get_logger, write_record
from zlayer_native.system.log_level import LogLevel

#: Parent of the loggers of the core's modules.
LOGGER = "zlayer_native.core"

#: Number of events drained from the core at a time.
_DRAIN_MAX = 256
#: Seconds to wait for the reader's thread when the process exits.
_JOIN_SECS = 1.0

#: The `logging` level of each level name.
_LEVEL_NUMBERS = {
    "trace": 5,
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
    "off": logging.CRITICAL + 1,
}
#: Loggers whose level the last call of `set_package_level` changed.
_changed: list[str] = []

_log = get_logger(LOGGER)


class _Reader:
    """Thread that writes the core's events to `logging`."""

    def __init__(self, fd: int) -> None:
        self._fd = fd
        self._writing = threading.Lock()
        self.dropped = 0
        self._stop_read, self._stop_write = os.pipe()
        self._thread = threading.Thread(target=self._run, name="zlayer-log", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        poll = select.poll()
        poll.register(self._fd, select.POLLIN)
        poll.register(self._stop_read, select.POLLIN)
        while True:
            ready = {fd for fd, _ in poll.poll()}
            if self._stop_read in ready:
                return
            self.write()

    def write(self) -> None:
        """Write all queued events."""
        with self._writing:
            while True:
                events, dropped = drain_logs(_DRAIN_MAX)
                if dropped:
                    self.dropped += dropped
                    _log.warning("lines of the core's log were dropped", count=dropped)
                if not events:
                    return
                for created, level, target, message, fields in events:
                    name = f"{LOGGER}.{target.replace('::', '.')}"
                    write_record(name, level, message, dict(fields), created)

    def stop(self) -> None:
        """Stop the thread, and write the remaining events."""
        os.write(self._stop_write, b"x")
        self._thread.join(_JOIN_SECS)
        self.write()


_reader: _Reader | None = None
_starting = threading.Lock()


def start(filter: str) -> None:
    """Write the core's log to `logging` from now on, or change its filter.

    Args:
        filter: `level` and `target=level`, separated by commas, such as `info,zlayer_raft=debug`;
            levels are error, warn, info, debug, trace and off.

    Raises:
        ValueError: the filter can't be read.
    """
    global _reader
    with _starting:
        fd = start_logs(filter)
        if _reader is None:
            _reader = _Reader(fd)


def enable_core_logging(level: str = "warning") -> None:
    """Forward the Rust core's log to the loggers `zlayer_native.core.*`. Off by default.

    Call it again to change the level, and in a forked child.

    Args:
        level: debug, info, warning or error; or a list with levels of the core's modules, such as
            `info,zlayer_raft=debug`. The loggers' own levels also apply.

    Raises:
        ValueError: the level is not valid.
    """
    start(LogLevel.parse(level).core_filter())


def set_package_level(text: str) -> None:
    """Set the level of the core's log, of this package's loggers, and of those that `text` names.

    Raises:
        ValueError: the level can't be read; nothing has changed.
    """
    level = LogLevel.parse(text)
    start(level.core_filter())
    for name in _changed:
        logging.getLogger(name).setLevel(logging.NOTSET)
    levels = {
        **dict.fromkeys(PACKAGE_LOGGERS, level.base),
        LOGGER: "trace",  # The core has its own filter.
        **level.modules,
    }
    for name, word in levels.items():
        logging.getLogger(name).setLevel(_LEVEL_NUMBERS[word])
    _changed[:] = levels


def flush() -> None:
    """Write all lines that the core has logged until now."""
    if _reader is not None:
        _reader.write()


def lines_dropped() -> int:
    """Return the number of the core's log lines that were dropped because the queue was full."""
    return 0 if _reader is None else _reader.dropped


def _stop_reader() -> None:
    if _reader is not None:
        _reader.stop()


def _reset_after_fork() -> None:
    """Forget the parent's thread in a forked child; `start` creates a new one."""
    global _reader, _starting
    _reader, _starting = None, threading.Lock()


atexit.register(_stop_reader)
os.register_at_fork(after_in_child=_reset_after_fork)

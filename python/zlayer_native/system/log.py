"""Library logging: records of the standard `logging` with structured fields.

A library must not print, nor depend on how the host program has set up structlog (whose import
alone loads rich). Records go to the host's own `logging` and carry their fields:
`node/daemon/logs.py` renders them as fields, any other handler as `text key=value`. A program
that configures no logging sees none of them.
"""

import logging
import time
from collections.abc import Callable
from typing import Any

#: Parents of this package's loggers: of a server or a daemon, and of the library.
PACKAGE_LOGGERS = ("zlayer", "zlayer_native")

# Without a handler of the program's own, `logging` would print warnings to standard error.
for _parent in PACKAGE_LOGGERS:
    logging.getLogger(_parent).addHandler(logging.NullHandler())

#: Seconds between two lines with the same text.
_REPEAT_SECS = 60.0


class _Fields(dict[str, Any]):
    """A record's message: `logging` uses it as text, structlog's formatter as fields."""

    def __str__(self) -> str:
        rest = (f"{key}={value}" for key, value in self.items() if key != "event")
        return " ".join([str(self["event"]), *rest])


class Log:
    """A standard logger whose records have fields."""

    def __init__(self, name: str) -> None:
        self._logger = logging.getLogger(name)

    def debug(self, event: str, **fields: Any) -> None:
        """Log details for debugging."""
        self._write(logging.DEBUG, event, fields)

    def info(self, event: str, **fields: Any) -> None:
        """Log a normal event."""
        self._write(logging.INFO, event, fields)

    def warning(self, event: str, **fields: Any) -> None:
        """Log a failure that is retried."""
        self._write(logging.WARNING, event, fields)

    def error(self, event: str, exc_info: BaseException | None = None, **fields: Any) -> None:
        """Log a failure that needs an operator, with the traceback of `exc_info`."""
        self._write(logging.ERROR, event, fields, exc_info)

    def _write(
        self, level: int, event: str, fields: dict[str, Any], exc_info: BaseException | None = None
    ) -> None:
        if self._logger.isEnabledFor(level):
            # structlog's ProcessorFormatter recognizes records with fields by these attributes.
            extra = {"_logger": self._logger, "_name": logging.getLevelName(level).lower()}
            message = _Fields(event=event, **fields)
            self._logger.log(level, message, extra=extra, stacklevel=3, exc_info=exc_info)


def write_record(name: str, level: int, event: str, fields: dict[str, Any], created: float) -> None:
    """Write a record that was created elsewhere, such as in the core.

    Args:
        name: name of the logger.
        level: level of `logging`.
        event: text.
        fields: the record's structured fields.
        created: when it was made, in seconds since 1970.
    """
    logger = logging.getLogger(name)
    if not logger.isEnabledFor(level):
        return
    extra = {"_logger": logger, "_name": logging.getLevelName(level).lower()}
    record = logger.makeRecord(
        name, level, "", 0, _Fields(fields, event=event), (), None, extra=extra
    )
    record.created, record.msecs = created, created % 1 * 1000
    logger.handle(record)


def get_logger(name: str) -> Log:
    """Return the logger of a module, given its `__name__`."""
    return Log(name)


class RepeatFilter:
    """Suppresses repeats of one log text."""

    def __init__(self, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        self._last: tuple[str, float] | None = None
        self._suppressed = 0

    def due(self, text: str) -> int | None:
        """Return the number of suppressed repeats if this text should be logged now, or else None.

        A text that differs from the last one is logged immediately, a repeated one once a minute.
        """
        now = self._monotonic()
        if self._last is not None and self._last[0] == text and now - self._last[1] < _REPEAT_SECS:
            self._suppressed += 1
            return None
        suppressed = self._suppressed if self._last is not None and self._last[0] == text else 0
        self._last, self._suppressed = (text, now), 0
        return suppressed

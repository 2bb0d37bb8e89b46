"""Records of a daemon's loggers, captured as their fields."""

import contextlib
import logging
from collections.abc import Iterator
from typing import Any


class _Capture(logging.Handler):
    def __init__(self) -> None:
        super().__init__()
        self.lines: list[dict[str, Any]] = []

    def emit(self, record: logging.LogRecord) -> None:
        assert isinstance(record.msg, dict)
        self.lines.append({**record.msg, "log_level": record.levelname.lower()})


@contextlib.contextmanager
def capture_logs() -> Iterator[list[dict[str, Any]]]:
    """The fields of each record of `zlayer.*`, with `log_level`; nothing else gets them."""
    logger, capture = logging.getLogger("zlayer"), _Capture()
    before = logger.handlers[:], logger.level, logger.propagate
    logger.handlers[:], logger.propagate = [capture], False
    logger.setLevel(logging.DEBUG)
    try:
        yield capture.lines
    finally:
        logger.handlers[:], level, logger.propagate = before
        logger.setLevel(level)

"""A daemon's logging to standard error: one line per record, with secrets masked.

The format is text on a terminal, and one JSON object per line elsewhere. Records from plain
`logging` are formatted the same way, so a library's warning looks like our own.
"""

import json
import logging
import os
import re
import sys
from datetime import UTC, datetime
from typing import Any, Literal, cast

from zlayer_native.system.log_level import LogLevel
lazy from zlayer_native._bridge import logs as core_logs

Format = Literal["auto", "text", "json"]

#: Bootstrap tokens, API secrets and private keys. They should never be logged; as a last line of
#: defence, they are masked in the finished line.
_SECRETS = re.compile(
    r"(?:zlt1|zlat_)[\w-]{16,}"
    r"|-----BEGIN [A-Z ]*PRIVATE KEY-----(?:[^\"']*?-----END [A-Z ]+-----|[^\"']*)"
)

#: ANSI codes: dim, bold, colours.
_COLORS = {
    "dim": "\x1b[2m",
    "bold": "\x1b[1m",
    "key": "\x1b[36m",
    "value": "\x1b[35m",
    "logger": "\x1b[34m\x1b[1m",
    "debug": "\x1b[32m\x1b[1m",
    "info": "\x1b[32m\x1b[1m",
    "warning": "\x1b[33m\x1b[1m",
    "error": "\x1b[31m\x1b[1m",
    "critical": "\x1b[31m\x1b[1m",
}
_RESET = "\x1b[0m"
#: Width of the level column.
_LEVEL_CHARACTERS = 9
#: Characters that require quotes around a `key=value` value.
_QUOTED = re.compile(r"[\s=\"']")


def configure(level: str = "info", format: Format = "auto") -> None:
    """Send all log records of this process to standard error, the core's too.

    Args:
        level: lowest level of the records, as `log_level` describes; of other libraries'
            records it is `warning`, or `info` at `debug`.
        format: `auto` is text on a terminal and JSON elsewhere.
    """
    as_text = format == "text" or (format == "auto" and sys.stderr.isatty())
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(_TextFormatter(_has_colors()) if as_text else _JsonFormatter())
    logging.getLogger().handlers[:] = [handler]
    set_level(level)


def set_level(text: str) -> None:
    """Change the lowest level of the records that are written; as `configure`.

    Raises:
        ValueError: the level can't be read; nothing has changed.
    """
    core_logs.set_package_level(text)
    is_debug = LogLevel.parse(text).base == "debug"
    logging.getLogger().setLevel(logging.INFO if is_debug else logging.WARNING)


def _has_colors() -> bool:
    """Whether standard error is a colour terminal, and `NO_COLOR` is not set."""
    is_plain = os.environ.get("NO_COLOR") or os.environ.get("TERM") == "dumb"
    return sys.stderr.isatty() and not is_plain


def _fields(record: logging.LogRecord) -> dict[str, Any]:
    """Return a record's fields: time, level and logger before the others."""
    when = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds")
    message: object = record.msg
    has_fields = isinstance(message, dict) and "event" in message
    event_fields = cast("dict[str, Any]", message) if has_fields else {"event": _message(record)}
    return {
        "timestamp": when.replace("+00:00", "Z"),
        "level": record.levelname.lower(),
        "logger": record.name,
        "event": event_fields["event"],
        **event_fields,
    }


def _message(record: logging.LogRecord) -> str:
    """Return the formatted message, even if its format string doesn't match its arguments.

    `logging` would print both after such an error, and nothing would hide their secrets.
    """
    try:
        return record.getMessage()
    except KeyError, TypeError, ValueError:
        return f"{record.msg} {record.args}"


class _JsonFormatter(logging.Formatter):
    """One JSON object a line."""

    def format(self, record: logging.LogRecord) -> str:
        fields = _fields(record)
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return _hide_secrets(json.dumps(fields, default=repr))


class _TextFormatter(logging.Formatter):
    """Human-readable text, followed by the traceback if there is one."""

    def __init__(self, has_colors: bool) -> None:
        super().__init__()
        self._has_colors = has_colors

    def format(self, record: logging.LogRecord) -> str:
        fields, paint = _fields(record), self._paint
        when, level = fields.pop("timestamp"), fields.pop("level")
        parts = [
            paint("dim", when),
            f"[{paint(level, level.ljust(_LEVEL_CHARACTERS))}]",
            paint("bold", str(fields.pop("event"))),
            f"[{paint('logger', fields.pop('logger'))}]",
            *(
                f"{paint('key', key)}={paint('value', _format_value(fields[key]))}"
                for key in fields
            ),
        ]
        lines = [" ".join(parts)]
        if record.exc_info:
            lines.append(self.formatException(record.exc_info))
        return _hide_secrets("\n".join(lines))

    def _paint(self, what: str, text: str) -> str:
        return f"{_COLORS.get(what, '')}{text}{_RESET}" if self._has_colors else text


def _format_value(value: object) -> str:
    return value if isinstance(value, str) and not _QUOTED.search(value) else repr(value)


def _hide_secrets(line: str) -> str:
    return _SECRETS.sub("***", line)

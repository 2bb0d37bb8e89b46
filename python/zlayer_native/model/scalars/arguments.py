"""Checks of the library's arguments. Each error names its parameter."""

import math
from datetime import timedelta
from typing import SupportsFloat

from zlayer_native.errors import InvalidRequest, InvalidTtl
from zlayer_native.model.limits import KEY_BYTES_MAX, NAME_BYTES_MAX, VALUE_TTL_MS_MAX
from zlayer_native.model.scalars import units
from zlayer_native.model.scalars.keys import is_key_text
from zlayer_native.model.scalars.quoting import quoted

#: Seconds, a `timedelta`, or text such as `30s`, `250ms` or `1h30m`.
type Duration = float | int | str | timedelta

#: The longest duration in seconds, about a century. Timers can't count much further.
_SECONDS_MAX = 2.0**32
_DURATION = "seconds, a timedelta, or text such as 30s or 5m"


def wrong_type(parameter: str, expected: str, value: object) -> TypeError:
    """Return the error for an argument of another type than `expected` describes."""
    return TypeError(f"{parameter}: expected {expected}; got {quoted(value)}")


def checked_text(value: object, parameter: str) -> str:
    """Return an argument that must be text, or raise `TypeError`."""
    if not isinstance(value, str):
        raise wrong_type(parameter, "text", value)
    return value


def invalid(parameter: str, reason: str) -> InvalidRequest:
    """Return the error with which the servers would refuse an argument."""
    error = InvalidRequest(f"{parameter}: {reason}", code="invalid")
    error.field = parameter
    return error


def checked_key(value: object, parameter: str) -> str:
    """Return a key, a prefix or a lock's name, or raise `TypeError` or `InvalidRequest`."""
    key = value if type(value) is str else checked_text(value, parameter)
    if len(key) > KEY_BYTES_MAX:
        raise invalid(parameter, f"at most {KEY_BYTES_MAX} bytes, got {len(key)}: {quoted(key)}")
    if not key.isascii() and not is_key_text(key, KEY_BYTES_MAX):
        expected = f"at most {KEY_BYTES_MAX} bytes of UTF-8 without control characters"
        raise invalid(parameter, f"{expected}, got {quoted(key)}")
    return key


def checked_name(value: object) -> str:
    """Return the name of something whose keys are below `NAME/`; raises as `checked_key`."""
    name = checked_text(value, "name")
    if not name or not is_key_text(name, NAME_BYTES_MAX):
        expected = f"1 to {NAME_BYTES_MAX} bytes of UTF-8 without control characters"
        raise invalid("name", f"{expected}, got {quoted(name)}")
    return name


def checked_count(value: object, parameter: str, most: int) -> int:
    """Return a whole number from 1 to `most`, or raise `TypeError` or `InvalidRequest`."""
    if not isinstance(value, int) or isinstance(value, bool):
        raise wrong_type(parameter, "a whole number", value)
    if not 1 <= value <= most:
        raise invalid(parameter, f"1 to {most}, got {quoted(value)}")
    return value


def checked_revision(value: object, parameter: str) -> int:
    """Return an argument that must be a revision, or raise `TypeError`."""
    if type(value) is not int or not 0 <= value < 1 << 64:
        raise wrong_type(parameter, "a revision, which is a whole number from 0 on", value)
    return value


def seconds(value: Duration, parameter: str) -> float:
    """Return a duration in seconds.

    Raises:
        TypeError: the value is not a number, a `timedelta` or text.
        ValueError: the text is not a duration, or the number is negative or not finite.
    """
    is_number = type(value) is int or type(value) is float  # Checking a protocol is slow.
    if not is_number and (
        isinstance(value, bool) or not isinstance(value, str | timedelta | SupportsFloat)
    ):
        raise wrong_type(parameter, _DURATION, value)
    try:
        if isinstance(value, str):
            parsed = units.milliseconds(value) / 1000
        else:
            parsed = value.total_seconds() if isinstance(value, timedelta) else float(value)
    except ValueError, OverflowError:
        parsed = math.nan
    if not 0 <= parsed < math.inf:
        negative = ", which is negative" if parsed < 0 else ""
        raise ValueError(f"{parameter}: expected {_DURATION}; got {quoted(value)}{negative}")
    return min(parsed, _SECONDS_MAX)


def optional_seconds(value: Duration | None, parameter: str) -> float | None:
    """Return the limit of a wait in seconds; None for None and infinity. Raises as `seconds`."""
    return None if value is None or value == math.inf else seconds(value, parameter)


def ttl_milliseconds(value: Duration) -> int:
    """Return the TTL of a key, rounded up to milliseconds, or raise `TypeError` or `InvalidTtl`."""
    try:
        ttl_ms = math.ceil(round(seconds(value, "ttl") * 1000, 3))
    except ValueError:
        ttl_ms = 0
    if not 1 <= ttl_ms <= VALUE_TTL_MS_MAX:
        reason = f"ttl: expected 1 ms to 100 years, as {_DURATION}; got {quoted(value)}"
        raise InvalidTtl(reason, code="invalid_ttl")
    return ttl_ms


def request_timeout(value: Duration) -> float:
    """Return the argument `timeout`, which limits each request, in seconds. Raises as `seconds`."""
    limit = _SECONDS_MAX if value == math.inf else seconds(value, "timeout")
    if not limit:
        raise ValueError(f"timeout: expected more than 0, which no request can meet; got {value!r}")
    return limit

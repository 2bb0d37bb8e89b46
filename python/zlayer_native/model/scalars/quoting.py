"""Quotes a caller's argument in an error message, however large the argument is."""

from datetime import timedelta

#: Maximum characters of text, or bytes, that are quoted.
_QUOTED_MAX = 40


def quoted(value: object) -> str:
    """Return the `repr` of a scalar, with long text cut short; for anything else, its type."""
    if isinstance(value, str | bytes):
        return repr(value[:_QUOTED_MAX]) + ("…" if len(value) > _QUOTED_MAX else "")
    is_small_number = isinstance(value, int) and value.bit_length() <= 128
    if value is None or is_small_number or isinstance(value, float | timedelta):
        return repr(value)
    return f"an object of type {type(value).__name__}"

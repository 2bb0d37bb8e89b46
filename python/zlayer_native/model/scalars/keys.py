"""The format of keys, of the names of locks, and of the prefixes in grants."""

import re
from collections.abc import Sequence

#: Control characters, and the lone surrogates that UTF-8 can't encode.
_FORBIDDEN = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


def is_key_text(text: str, bytes_max: int) -> bool:
    """Return whether a text has no control characters, and at most `bytes_max` bytes in UTF-8."""
    return (
        len(text) <= bytes_max and not _FORBIDDEN.search(text) and len(text.encode()) <= bytes_max
    )


def common_prefix(keys: Sequence[str]) -> str:
    """Return the longest prefix of all keys, which one grant has to cover."""
    prefix, last = min(keys, default=""), max(keys, default="")
    while not last.startswith(prefix):
        prefix = prefix[:-1]
    return prefix

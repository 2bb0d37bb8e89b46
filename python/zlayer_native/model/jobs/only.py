"""The tasks to which `only` limits a run: from what people write to what the core takes."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from zlayer_native.errors import InvalidRequest

FAILED = "failed"
#: Characters of the text form. Chosen: it fits into a URL.
CHARACTERS_MAX = 4000
EXPECTED = "failed, or indexes and ranges such as 166,180-186"
PATTERN = r"^(failed|[0-9]{1,9}(-[0-9]{1,9})?(,[0-9]{1,9}(-[0-9]{1,9})?)*)$"


def only_text(only: str | Iterable[int]) -> str:
    """Return the text form of `failed`, of a text such as `166,180-186`, or of some indexes.

    Raises:
        InvalidRequest: it is none of these.
    """
    text = only.replace(", ", ",") if isinstance(only, str) else _as_ranges(only)
    if len(text) > CHARACTERS_MAX:
        why = f"only: the list has more than {CHARACTERS_MAX} characters: use ranges, or failed"
        raise InvalidRequest(why, code="invalid")
    if not re.fullmatch(PATTERN, text):
        raise InvalidRequest(f"only: expected {EXPECTED}, got {text[:80]!r}", code="invalid")
    return text


def _as_ranges(indexes: Iterable[int]) -> str:
    given = [*indexes] if isinstance(indexes, Iterable) else [None]
    if not all(hasattr(one, "__index__") and not isinstance(one, bool) for one in given):
        raise InvalidRequest(f"only: expected {FAILED!r}, or a list of indexes", code="invalid")
    ranges: list[list[int]] = []
    for index in sorted({int(one or 0) for one in given}):
        if ranges and ranges[-1][1] + 1 == index:
            ranges[-1][1] = index
        else:
            ranges.append([index, index])
    return ",".join(str(first) if first == last else f"{first}-{last}" for first, last in ranges)


def only_to_spec(text: str) -> Any:
    """Return the core's form of a text from `only_text`. The core checks the indexes."""
    if text == FAILED:
        return FAILED
    parts = (part.partition("-") for part in text.split(","))
    return {"tasks": [[int(first), int(last or first)] for first, _, last in parts]}

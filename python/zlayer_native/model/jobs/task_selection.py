"""Converts `only`, which limits a run to some tasks, from the user's form to the core's."""

import re
from collections.abc import Iterable
from typing import Any

from zlayer_native.errors import InvalidRequest
from zlayer_native.model.jobs import task_ranges

FAILED = "failed"
#: Maximum characters of the text form, so that it fits into a URL.
CHARACTERS_MAX = 4000
EXPECTED = "failed, or indexes and ranges such as 166,180-186"
PATTERN = f"^({FAILED}|{task_ranges.PATTERN})$"


def only_text(only: str | Iterable[int]) -> str:
    """Return `only` as text. It may be `failed`, a text such as `166,180-186`, or task indexes.

    Raises:
        InvalidRequest: the value has none of these forms.
    """
    if (text := task_ranges.text_of(only)) is None:
        raise InvalidRequest(f"only: expected {FAILED!r}, or a list of indexes", code="invalid")
    if len(text) > CHARACTERS_MAX:
        reason = f"only: the list has more than {CHARACTERS_MAX} characters: use ranges, or failed"
        raise InvalidRequest(reason, code="invalid")
    if not re.fullmatch(PATTERN, text):
        raise InvalidRequest(f"only: expected {EXPECTED}, got {text[:80]!r}", code="invalid")
    return text


def only_to_spec(text: str) -> Any:
    """Return the core's form of a text from `only_text`. The core checks the indexes."""
    return FAILED if text == FAILED else {"tasks": task_ranges.parse_ranges(text)}

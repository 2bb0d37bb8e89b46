"""Sets of a run's tasks, as text such as `3,5-7` and as the core's ranges."""

import re
from collections.abc import Iterable, Sequence

from zlayer_native.errors import InvalidRequest

#: Maximum characters of the text form. The core's limit of 10,000 ranges usually fits.
CHARACTERS_MAX = 60_000
EXPECTED = "indexes and ranges such as 3,5-7"
PATTERN = r"[0-9]{1,9}(-[0-9]{1,9})?(,[0-9]{1,9}(-[0-9]{1,9})?)*"


def as_ranges(indexes: Iterable[int]) -> list[list[int]]:
    """Return the first and the last index of each run of consecutive ones."""
    ranges: list[list[int]] = []
    for index in sorted(set(indexes)):
        if ranges and ranges[-1][1] + 1 == index:
            ranges[-1][1] = index
        else:
            ranges.append([index, index])
    return ranges


def format_ranges(ranges: Iterable[Sequence[int]]) -> str:
    """Return the text form of ranges."""
    return ",".join(str(first) if first == last else f"{first}-{last}" for first, last in ranges)


def parse_ranges(text: str) -> list[list[int]]:
    """Return the ranges of a text that matches `PATTERN`. The core checks the indexes."""
    parts = (part.partition("-") for part in text.split(","))
    return [[int(first), int(last or first)] for first, _, last in parts]


def text_of(tasks: object) -> str | None:
    """Return a string or a collection of indexes as text, unchecked; None for anything else."""
    if isinstance(tasks, str):
        return tasks.replace(", ", ",")
    given = [*tasks] if isinstance(tasks, Iterable) else [None]
    if all(hasattr(index, "__index__") and not isinstance(index, bool) for index in given):
        return format_ranges(as_ranges(int(index or 0) for index in given))
    return None


def checked(tasks: str | Iterable[int]) -> str:
    """Return the text form of the argument `tasks`.

    Raises:
        InvalidRequest: the argument is not a valid set of tasks.
    """
    if (text := text_of(tasks)) is None or not re.fullmatch(PATTERN, text):
        raise InvalidRequest(f"tasks: expected {EXPECTED}, got {tasks!r:.80}", code="invalid")
    return text

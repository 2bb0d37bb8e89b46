"""Slurm's short forms of lists: `gpu[01-03],login` for nodes, and `4(x2),3` for counts."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable

#: Maximum number of names that a list may expand to.
NAMES_MAX = 65_536
_ITEM = re.compile(r"(?:[^\s,\[\]]|\[[^\[\]]*\])+")
_TOO_MANY = f"a list can have at most {NAMES_MAX:,} nodes"


def expand(text: str) -> list[str]:
    """Return the names in a list of nodes; raises `ValueError` if it is malformed."""
    if re.search(r"[\[\]]", _ITEM.sub("", text)):
        raise ValueError("the brackets in the list of nodes do not match")
    names: list[str] = []
    for item in _ITEM.findall(text):
        begun = [""]
        for position, part in enumerate(re.split(r"[\[\]]", item)):
            endings = _numbers(part) if position % 2 else [part]
            if len(names) + len(begun) * len(endings) > NAMES_MAX:
                raise ValueError(_TOO_MANY)
            begun = [start + ending for start in begun for ending in endings]
        names += begun
    return names


def _numbers(ranges: str) -> list[str]:
    numbers: list[str] = []
    for part in ranges.split(","):
        match = re.fullmatch("([0-9]{1,9})(?:-([0-9]{1,9}))?", part)
        if not match or not (span := range(int(match[1]), int(match[2] or match[1]) + 1)):
            raise ValueError(f"expected a rising range such as [01-04], got {part[:60]!r}")
        if len(numbers) + len(span) > NAMES_MAX:
            raise ValueError(_TOO_MANY)
        numbers += (str(number).zfill(len(match[1])) for number in span)
    return numbers


def counts_text(counts: Iterable[int]) -> str:
    """Return a count for each node, as `SLURM_TASKS_PER_NODE` has them."""
    runs = ((count, len([*same])) for count, same in itertools.groupby(counts))
    return ",".join(f"{count}(x{times})" if times > 1 else str(count) for count, times in runs)

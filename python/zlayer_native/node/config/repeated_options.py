"""The warning for an option that takes one value and was given several."""

from __future__ import annotations

import sys


def warn_of_repeats(option: str, count: int) -> None:
    """Say that only the last value counts. The values are not shown: they may be secrets."""
    if count > 1:
        print(f"warning: {option} is given {count} times; only the last is used", file=sys.stderr)

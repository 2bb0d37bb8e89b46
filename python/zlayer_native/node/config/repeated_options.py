"""The warning for a single-valued option that was repeated."""

import sys


def warn_of_repeats(option: str, count: int) -> None:
    """Warn that only the last value is used. The values are not shown, as they may be secrets."""
    if count > 1:
        print(f"warning: {option} is given {count} times; only the last is used", file=sys.stderr)

"""Runs of several stores in turns: repeats, failures by name, ratios within a round."""

import random
import statistics
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

#: A run that failed is done again, and named in the result.
ATTEMPTS = 3


def in_turns[T](
    runs: Mapping[str, Callable[[], T]], rounds: int, failed: list[str]
) -> dict[str, list[T | None]]:
    """Run each store once a round, in a shuffled order.

    Returns:
        The runs by store. Those of one round have the same place; None is one that failed.
    """
    results: dict[str, list[T | None]] = {name: [] for name in runs}
    for number in range(1, rounds + 1):
        for name in random.sample(list(runs), len(runs)):
            results[name].append(attempt(f"{name}, round {number}", failed, runs[name]))
    return results


def attempt[T](what: str, failed: list[str], run: Callable[[], T]) -> T | None:
    """Run until it succeeds, at most `ATTEMPTS` times; append the errors to `failed`."""
    for _ in range(ATTEMPTS):
        try:
            return run()
        # Whatever it is: the other runs are worth an hour.
        except (Exception, SystemExit) as error:
            failed.append(f"{what}: {type(error).__name__}: {error}")
            print(f"failed: {failed[-1]}", file=sys.stderr)
    return None


def spread(values: Iterable[float]) -> dict[str, float] | None:
    """Return median, least and most; None without values."""
    known = sorted(values)
    if not known:
        return None
    return {"median": statistics.median(known), "min": known[0], "max": known[-1]}


def ratios(
    ours: Sequence[Mapping[str, Any] | None],
    others: Sequence[Mapping[str, Any] | None],
    figure: str,
) -> dict[str, float] | None:
    """Return the spread of our figure divided by theirs of the same round."""
    rounds = zip(ours, others, strict=True)
    return spread(own[figure] / other[figure] for own, other in rounds if own and other)


def shown(found: Mapping[str, float] | None, digits: int = 2) -> str:
    """Format a spread, such as `4.10 (3.60 to 4.30)`."""
    if found is None:
        return "-"
    median, least, most = (f"{found[each]:,.{digits}f}" for each in ("median", "min", "max"))
    return f"{median} ({least} to {most})"

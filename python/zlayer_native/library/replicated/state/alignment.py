"""Finds the runs of a split list or dictionary again, after a command has changed it."""

from collections.abc import Callable, Iterator, Sequence
from itertools import compress, count, islice, repeat
from operator import eq, is_
from typing import Any

from zlayer_native.library.replicated.state.fingerprint import are_identical
from zlayer_native.library.replicated.state.nodes import Child, Run, are_in_place

#: A run is searched for among this many inserted items, and at this many places that begin as it
#: does. A run that is not found is merely stored again.
_INSERTED_MAX = 1024
_CANDIDATES_MAX = 8


def intact_ends(container: Any, children: Sequence[Child]) -> tuple[list[Run], list[Run]]:
    """Return the unchanged runs at the start and at the end of a list or dictionary.

    The runs next to a change are left out, because they may be merged with it.
    """
    first = _intact_runs(container, children, len(container), iter)
    room = len(container) - sum(len(run.keys) for run in first)
    last = _intact_runs(container, children[len(first) :][::-1], room, reversed)
    return first[:-1], last[:-1][::-1]


def _intact_runs(
    container: Any, children: Sequence[Child], room: int, order: Callable[[Any], Iterator[Any]]
) -> list[Run]:
    """Return the first children that are unchanged runs, with at most `room` items in all."""
    runs = []
    in_place = are_in_place(container, children, order)
    for child in children:
        room -= len(child.keys)
        if not (
            isinstance(child, Run)
            and room >= 0
            and next(in_place)
            and child.fingerprint.is_intact()
        ):
            break
        runs.append(child)
    return runs


def locate(
    children: Sequence[Child], keys: list[Any], *, by_identity: bool
) -> Iterator[tuple[int, Child]]:
    """Yield the children whose keys are still together and in order, each with its position."""
    is_same: Callable[[Any, Any], bool] = are_identical if by_identity else eq
    start = 0  # The end of the last child that was found.
    skipped = 0  # Keys of the children that were not found since.
    remaining = sum(len(child.keys) for child in children)
    for child in children:
        length = len(child.keys)
        stop = start + min(skipped, 3 * length) + _INSERTED_MAX
        expected = (start + skipped, start, len(keys) - remaining)
        for position in _candidates(keys, child.keys[0], expected, range(start, stop), by_identity):
            if is_same(keys[position : position + length], child.keys):
                yield position, child
                start = position + length
                skipped = 0
                break
        else:
            skipped += length
        remaining -= length


def _candidates(
    keys: list[Any], first: Any, expected: Sequence[int], window: range, by_identity: bool
) -> Iterator[int]:
    yield from (position for position in expected if position >= window.start)
    matches = map(is_ if by_identity else eq, keys[window.start : window.stop], repeat(first))
    yield from islice(compress(count(window.start), matches), _CANDIDATES_MAX)

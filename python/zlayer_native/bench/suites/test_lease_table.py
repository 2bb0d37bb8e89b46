"""The lease table from Python, compared with what a Python program would use: a dict and a heap.

Each round renews a different batch at a later time. Otherwise a renewal would not move its deadline
and would write nothing, and a repeated batch would stay in the CPU cache.
"""

import array
import heapq
import itertools
import random
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from zlayer_native._bridge.lease import LeaseTable
from zlayer_native.bench.suites.rounds import measure

LEASES, BATCH, DUE = 1_000_000, 100_000, 10_000
WINDOW_MS = 30_000

renewals = pytest.mark.benchmark(group="leases: renew 100,000 of a million")
one_renewal = pytest.mark.benchmark(group="leases: renew one of a million")
expiries = pytest.mark.benchmark(group="leases: expire 10,000")


class DictHeap:
    """The usual Python lease table: deadlines in a dict, a heap that is cleaned lazily."""

    def __init__(self, count: int) -> None:
        self.deadlines = dict.fromkeys(range(count), WINDOW_MS)
        self.heap = [(WINDOW_MS, key) for key in range(count)]

    def renew(self, key: int, *, now_ms: int, window_ms: int) -> None:
        """Move one deadline."""
        if key in self.deadlines:
            self.deadlines[key] = now_ms + window_ms
            heapq.heappush(self.heap, (now_ms + window_ms, key))

    def renew_many(self, keys: Iterable[int], now_ms: int) -> None:
        """Move many deadlines."""
        deadlines, heap, deadline = self.deadlines, self.heap, now_ms + WINDOW_MS
        for key in keys:
            if key in deadlines:
                deadlines[key] = deadline
                heapq.heappush(heap, (deadline, key))

    def expire(self, now_ms: int) -> list[int]:
        """Remove and return the keys that are due."""
        deadlines, heap, due = self.deadlines, self.heap, []
        while heap and heap[0][0] <= now_ms:
            deadline, key = heapq.heappop(heap)
            if deadlines.get(key) == deadline:
                del deadlines[key]
                due.append(key)
        return due


@pytest.fixture(scope="module")
def order() -> list[int]:
    return random.Random(1).sample(range(LEASES), LEASES)


def granted(count: int) -> tuple[LeaseTable, Sequence[int]]:
    table = LeaseTable(count)
    return table, array.array("Q", table.grant_many(count, now_ms=0, window_ms=WINDOW_MS))


def renew_in_rounds(
    benchmark: BenchmarkFixture,
    keys: Sequence[int],
    renew: Callable[[Any, int], object],
    deadline_of: Callable[[int], int | None],
    before: Callable[[], object] = lambda: None,
) -> None:
    """Time `renew(batch, now_ms)`, and check that each round has moved its deadlines."""
    starts, times = itertools.cycle(range(0, LEASES, BATCH)), itertools.count(100, 100)
    given: list[tuple[Sequence[int], int]] = []

    def check() -> None:
        for batch, now_ms in given:
            assert deadline_of(batch[0]) == deadline_of(batch[-1]) == now_ms + WINDOW_MS

    def prepare() -> tuple[Sequence[int], int]:
        check()
        before()
        start = next(starts)
        given[:] = [(keys[start : start + BATCH], next(times))]
        return given[0]

    measure(benchmark, renew, prepare, rounds=20)
    check()


@renewals
def test_renew_many_rust(benchmark: BenchmarkFixture, order: list[int]) -> None:
    table, handles = granted(LEASES)
    renew_in_rounds(
        benchmark,
        array.array("Q", (handles[index] for index in order)),
        lambda batch, now_ms: table.renew_many(batch, now_ms=now_ms, window_ms=WINDOW_MS),
        table.deadline_ms,
    )


@renewals
def test_renew_many_dict_and_heap(benchmark: BenchmarkFixture, order: list[int]) -> None:
    table = DictHeap(LEASES)

    def shrink() -> None:
        # Otherwise the heap would grow with every round, and the comparison would flatter us.
        del table.heap[LEASES:]

    renew_in_rounds(benchmark, order, table.renew_many, table.deadlines.get, shrink)


@renewals
def test_renew_many_dict_alone(benchmark: BenchmarkFixture, order: list[int]) -> None:
    """The least that Python can do: write the deadline, find expiries by a full sweep later."""
    deadlines = dict.fromkeys(range(LEASES), WINDOW_MS)

    def renew(keys: list[int], now_ms: int) -> None:
        deadline = now_ms + WINDOW_MS
        for key in keys:
            if key in deadlines:
                deadlines[key] = deadline

    renew_in_rounds(benchmark, order, renew, deadlines.get)


def renew_each(benchmark: BenchmarkFixture, table: LeaseTable | DictHeap, keys: list[int]) -> None:
    next_key, next_ms = itertools.cycle(keys).__next__, itertools.count(1).__next__
    benchmark(lambda: table.renew(next_key(), now_ms=next_ms(), window_ms=WINDOW_MS))


@one_renewal
def test_renew_one_rust(benchmark: BenchmarkFixture, order: list[int]) -> None:
    table, handles = granted(LEASES)
    renew_each(benchmark, table, [handles[index] for index in order])
    assert table.deadline_ms(handles[order[0]]) != WINDOW_MS


@one_renewal
def test_renew_one_dict_and_heap(benchmark: BenchmarkFixture, order: list[int]) -> None:
    table = DictHeap(LEASES)
    renew_each(benchmark, table, order)
    assert table.deadlines[order[0]] != WINDOW_MS


@expiries
def test_expire_rust(benchmark: BenchmarkFixture) -> None:
    def expire(table: LeaseTable) -> int:
        return len(table.expire(now_ms=2 * WINDOW_MS, max=DUE))

    assert measure(benchmark, expire, lambda: granted(DUE)[:1], rounds=20) == DUE


@expiries
def test_expire_many_rust(benchmark: BenchmarkFixture) -> None:
    def expire(table: LeaseTable) -> int:
        return len(array.array("Q", table.expire_many(now_ms=2 * WINDOW_MS, max=DUE)))

    assert measure(benchmark, expire, lambda: granted(DUE)[:1], rounds=20) == DUE


@expiries
def test_expire_dict_and_heap(benchmark: BenchmarkFixture) -> None:
    def expire(table: DictHeap) -> int:
        return len(table.expire(2 * WINDOW_MS))

    assert measure(benchmark, expire, lambda: (DictHeap(DUE),), rounds=20) == DUE

"""Benchmark rounds that each need untimed preparation."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from pytest_benchmark.fixture import BenchmarkFixture

_Result = TypeVar("_Result")


def measure(
    benchmark: BenchmarkFixture,
    target: Callable[..., _Result],
    prepare: Callable[[], tuple[Any, ...]],
    *,
    rounds: int,
) -> _Result:
    """Time `target(*prepare())` in each round; return its last result."""
    pedantic: Callable[..., _Result] = benchmark.pedantic
    return pedantic(target, setup=lambda: (prepare(), {}), rounds=rounds)

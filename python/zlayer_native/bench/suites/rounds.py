"""Benchmark rounds that each need untimed preparation."""

from collections.abc import Callable
from typing import Any

from pytest_benchmark.fixture import BenchmarkFixture


def measure[Result](
    benchmark: BenchmarkFixture,
    target: Callable[..., Result],
    prepare: Callable[[], tuple[Any, ...]],
    *,
    rounds: int,
) -> Result:
    """Time `target(*prepare())` in each round; return its last result."""
    pedantic: Callable[..., Result] = benchmark.pedantic
    return pedantic(target, setup=lambda: (prepare(), {}), rounds=rounds)

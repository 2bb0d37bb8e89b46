"""The adaptive TTL: one call from Python into Rust, next to the same formula in Python."""

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from zlayer_native._bridge.lease import AdaptiveTtlConfig

pytestmark = pytest.mark.benchmark(group="TTL")


def _python_ttl(n: int, rate: int = 50, low: int = 10, high: int = 600) -> int:
    return max(low, min(high, -(-n // rate)))


def test_compute_ttl(benchmark: BenchmarkFixture) -> None:
    config = AdaptiveTtlConfig()
    assert benchmark(config.compute_ttl, 10_000) == 200


def test_compute_ttl_in_python_for_comparison(benchmark: BenchmarkFixture) -> None:
    assert benchmark(_python_ttl, 10_000) == 200


def test_make_config(benchmark: BenchmarkFixture) -> None:
    assert benchmark(AdaptiveTtlConfig).max_ttl_secs == 600

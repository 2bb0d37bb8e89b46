"""Cost of a crossing between Python and Rust, by kind."""

import array

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from zlayer_native._bridge.build import is_optimised
from zlayer_native._bridge.lease import LeaseTable

pytestmark = pytest.mark.benchmark(group="calls into Rust")


def test_look(benchmark: BenchmarkFixture) -> None:
    benchmark(is_optimised)


def test_look_with_state(benchmark: BenchmarkFixture) -> None:
    table = LeaseTable(10)
    handle = table.grant(now_ms=0, window_ms=1000)
    assert benchmark(table.deadline_ms, handle) == 1000


def test_batch_of_one(benchmark: BenchmarkFixture) -> None:
    table = LeaseTable(10)
    batch = array.array("Q", [table.grant(now_ms=0, window_ms=1000)])
    benchmark(table.renew_many, batch, now_ms=0, window_ms=1000)


def test_batch_of_a_thousand(benchmark: BenchmarkFixture) -> None:
    table = LeaseTable(1000)
    batch = array.array("Q")
    batch.frombytes(table.grant_many(1000, now_ms=0, window_ms=1000))
    benchmark(table.renew_many, batch, now_ms=0, window_ms=1000)

"""The statistics helpers of the benchmarks."""

from pathlib import Path

import pytest

from zlayer_native.bench.raft import failover_figures, mean_stages_us, text
from zlayer_native.bench.stats import fdatasync_us, quantile


@pytest.mark.parametrize(
    ("share", "expected"), [(0.0, 1), (0.5, 10), (0.51, 11), (0.95, 19), (0.99, 20), (1.0, 20)]
)
def test_a_quantile_is_a_value_that_was_seen(share: float, expected: int) -> None:
    assert quantile([*range(20, 0, -1)], share) == expected


@pytest.mark.parametrize(("values", "share"), [([], 0.5), ([1.0], 1.5), ([1.0], -0.1)])
def test_an_undefined_quantile_raises_an_error(values: list[float], share: float) -> None:
    with pytest.raises(ValueError, match="can't compute quantile"):
        quantile(values, share)


def test_one_value_is_all_its_quantiles() -> None:
    figures = failover_figures([0.4321])
    assert (figures["p50_s"], figures["p99_s"], figures["max_s"]) == (0.432, 0.432, 0.432)


def test_the_stages_of_commits_between_two_looks() -> None:
    sums = {"engine_us": 10, "log_us": 20, "others_us": 30, "apply_us": 40, "hand_over_us": 50}
    later = {key: us + 200 for key, us in sums.items()}
    seen = mean_stages_us({"commits": 5, **sums}, {"commits": 9, **later})  # type: ignore[typeddict-item]
    assert seen == dict.fromkeys(["engine", "own log", "other servers", "apply", "hand-over"], 50.0)


def test_the_disk_is_asked_in_the_folder_and_nothing_stays(tmp_path: Path) -> None:
    times = fdatasync_us(tmp_path, count=20)
    assert 0 < times["p50"] <= times["p99"]
    assert list(tmp_path.iterdir()) == []


def test_the_table_for_people() -> None:
    load = {
        "in_flight": 64,
        "commits_per_second": 12345.6,
        "p50_ms": 1.234,
        "p99_ms": 5.678,
        "cpu_seconds_per_1000": 0.1234,
        "stages_us": {
            "engine": 12.3,
            "own log": 400.0,
            "other servers": 50.0,
            "apply": 3.0,
            "hand-over": 8.0,
        },
    }
    report = {"loads": [load], "fdatasync_us": {"p50": 99.6}, "failover": None}
    head, row, disk = text(report).splitlines()
    assert " ".join(head.split()) == "in flight commits/s p50 ms p99 ms CPU-s per 1,000"
    assert row.split() == ["64", "12346", "1.23", "5.68", "0.123"]
    assert disk == "one fdatasync of this disk: 100 us"
    assert "0.012" not in text(report)
    assert ["64", "0.012", "0.400", "0.050", "0.003", "0.008"] in [
        row.split() for row in text(report, breakdown=True).splitlines()
    ]
    report["failover"] = failover_figures([0.3, 0.5])
    assert text(report).endswith("leader killed 2 times, writes again after p50 0.30 s, p99 0.50 s")

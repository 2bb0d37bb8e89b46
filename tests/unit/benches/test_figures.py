"""What the documentation says of result files: bars, ratios within a round, slopes."""

import json
from pathlib import Path

import pytest

from benches import figures
from benches.bars import BARS
from benches.figures import Bar, Seen, beats_by, commits_by, look, path
from benches.growth import FIGURES, slopes
from benches.performance import bends
from benches.repeated import BENCHES
from benches.result_files import by_store, newest


def test_the_newest_file_of_exactly_this_name_counts(tmp_path: Path) -> None:
    for name in ("placement-2026-12-01", "placement-2026-12-09", "placement-naive-2026-12-22"):
        (tmp_path / f"{name}.json").write_text("{}")
    assert newest("placement", tmp_path) == {"file": "placement-2026-12-09.json"}
    assert newest("other", tmp_path) is None


def test_an_etcd_without_a_version_in_its_name_gets_it() -> None:
    result = {"versions": {"etcd": "etcd Version: 3.4.23"}}
    assert by_store(result, {"zlayer": 1, "etcd": 2}) == {"zlayer": 1, "etcd 3.4.23": 2}


def test_a_ratio_is_that_of_one_round_and_of_the_store_asked_for() -> None:
    def runs(*rates: int) -> list[dict[str, float]]:
        return [{"heartbeats_per_cpu_second": rate} for rate in rates]

    stores = {"zlayer": runs(10, 90), "etcd 3.7.4": runs(5, 30), "etcd 3.4.23": runs(1, 1)}
    assert list(beats_by(r"etcd 3\.7\.\d+")({"runs": stores})) == [2, 3]


def test_commits_are_compared_at_one_depth_and_failed_rounds_left_out() -> None:
    def run(*rates: int) -> dict[str, list[dict[str, int]]]:
        loads = zip((1, 64), rates, strict=True)
        return {"loads": [{"in_flight": depth, "rate": rate} for depth, rate in loads]}

    runs = {"zlayer": [run(1, 60), run(1, 80)], "etcd 3.7.4": [run(1, 20), None]}
    assert list(commits_by(r"etcd 3\.7\.\d+", 64, "rate")({"runs": runs})) == [3]


@pytest.mark.parametrize(
    ("bar", "by_limit"),
    [("at most 20 ms", (0.5, 0.25, 2.0)), ("at least 5 x", (0.5, 0.125, 1.0))],
)
def test_a_bar_is_met_up_to_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bar: str, by_limit: tuple[float, ...]
) -> None:
    runs = [{"took": {"ms": value}} for value in (40, 10, 5)]
    file = tmp_path / "some-2026-12-01.json"
    file.write_text(json.dumps({"runs": runs, "commit": "abc", "command": "run it"}))
    monkeypatch.setattr(figures, "newest", lambda name: newest(name, tmp_path))
    one = Bar("some", bar, "some", path("took", "ms"))
    seen = look(one)
    assert seen is not None
    assert (seen.figure, seen.least, seen.most, seen.runs) == (10, 5, 40, 3)
    assert seen.by_limit(one) == pytest.approx(by_limit)
    assert look(Bar("some", bar, "some", path("took", "other"))) is None


def test_something_measures_every_bar() -> None:
    others = {"heartbeats", "raft-compare", "clients-compare", "failover", "reconnect-storm"}
    others |= {"paced", "watches", "jobs", "separate-runs"}
    assert {bar.source for bar in BARS} <= BENCHES.keys() | others


@pytest.mark.parametrize(("elections", "is_met"), [(0, True), (1, False)])
def test_a_target_of_zero_is_checked_too(elections: float, is_met: bool) -> None:
    seen = Seen(elections, elections, elections, 1)
    assert (seen.by_limit(Bar("elections", "at most 0", "elections", path()))[0] <= 1) is is_met


def test_slopes_are_those_of_logarithmic_scales() -> None:
    rest = dict.fromkeys(FIGURES)
    points = [
        {**rest, "workers": workers, "leader_rss_mib": memory}
        for workers, memory in ((100, 10), (1000, 10), (10_000, 100))
    ]
    found = slopes(points, "workers")
    assert found == {"leader_rss_mib": {"all": 0.5, "steps": [0.0, 1.0]}}
    assert bends([0.0, 1.0], [100, 1000, 10_000]) == "1,000 (0.00, then 1.00)"
    assert bends([1.0, 0.9], [100, 1000, 10_000]) == "-"

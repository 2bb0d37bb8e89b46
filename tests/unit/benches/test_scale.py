"""How `make bench-scale` judges the figures of a run."""

from typing import Any

from benches.scale.rows import rate, replica_bytes, rows, watcher_rows


def report(seconds: list[float], mib_of_a_tenth: float) -> dict[str, Any]:
    """A run that has declared a tenth of 1,024 replicas in each of these times."""
    times = {"request_ms": {"p99": 2.0}, "scale_ms": {"p99": 10.0}}
    tenths = [
        {
            "ready": 1024,
            "is_whole": True,
            "seconds": took,
            "server_mib": [50, 50 + n * mib_of_a_tenth],
        }
        for n, took in enumerate(seconds, 1)
    ]
    return {"empty": {**times, "server_mib": [50, 49]}, "tenths": tenths}


def verdicts(own: dict[str, Any], baseline: dict[str, Any] | None = None) -> list[bool | None]:
    return [row.is_met for row in rows(own, baseline)]


def test_each_target_is_met_at_its_bound_and_missed_beyond_it() -> None:
    failover = {"value_written_seconds": 0.1, "service_written_seconds": 1.0, "suspected": 0}
    good = report([2] * 9 + [3], 0.5) | {
        "full": {"request_ms": {"p99": 6.0}, "scale_ms": {"p99": 30.0}},
        "leader_killed": {**failover, "services_changed": 0},
    }
    bad = report([2.1] * 9 + [3.2], 0.51) | {
        "full": {"request_ms": {"p99": 6.1}, "scale_ms": {"p99": 30.1}},
        "leader_killed": {**failover, "services_changed": 1},
    }
    baseline = report([10] * 5, 1)
    assert verdicts(good, baseline) == [True] * 6
    assert verdicts(bad, baseline) == [False] * 6


def test_a_run_that_was_cut_short_has_a_rate_and_meets_nothing() -> None:
    short = report([1], 1)
    short["tenths"].append({"ready": 476, "is_whole": False, "seconds": 4, "server_mib": [999]})
    assert (rate(short), replica_bytes(short)) == (300, 1024)
    assert verdicts(short) == verdicts({}) == [None] * 6


def test_watchers_are_judged_beside_a_run_of_the_same_size_without_them() -> None:
    def run(seconds: float, follower_mib: float, failed: int) -> dict[str, Any]:
        answers = {"DNS": {"asked": 9, "failed": failed, "slowest_seconds": 1.0}}
        return report([seconds] * 10, 1) | {
            "sizes": {"workers": 10},
            "full": {"server_mib": [200, follower_mib]},
            "watchers": {"filling": answers, "full": answers},
        }

    def judged(own: dict[str, Any], **other: Any) -> list[bool | None]:
        return [row.is_met for row in watcher_rows(own, run(4, 100, 0) | other)]

    assert judged(run(5, 110, 0)) == [True] * 3
    assert judged(run(5.1, 111, 1)) == [False] * 3
    assert judged(run(5, 110, 0), sizes={}) == [True, None]

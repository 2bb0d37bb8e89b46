"""Benchmark runs that alternate between stores, including runs that fail."""

from benches.peers.turns import ATTEMPTS, in_turns, ratios, shown, spread
from zlayer_native.errors import LoadError


def test_every_store_runs_once_a_round() -> None:
    seen: list[str] = []

    def run(name: str) -> int:
        seen.append(name)
        return len(seen)

    runs = in_turns({"a": lambda: run("a"), "b": lambda: run("b")}, 3, [])
    assert [sorted(seen[at : at + 2]) for at in (0, 2, 4)] == [["a", "b"]] * 3
    assert sorted([*runs["a"], *runs["b"]]) == [1, 2, 3, 4, 5, 6]


def test_a_run_that_failed_is_done_again_and_named() -> None:
    failed: list[str] = []
    outcomes = iter([LoadError("no leader"), 7])

    def run() -> int:
        outcome = next(outcomes)
        if isinstance(outcome, LoadError):
            raise outcome
        return outcome

    assert in_turns({"etcd 3.7.4": run}, 1, failed) == {"etcd 3.7.4": [7]}
    assert failed == ["etcd 3.7.4, round 1: LoadError: no leader"]


def test_a_store_that_always_fails_ends_no_comparison() -> None:
    failed: list[str] = []

    def fail() -> int:
        raise SystemExit("it ended")

    runs = in_turns({"a": fail, "b": lambda: 1}, 2, failed)
    assert runs == {"a": [None, None], "b": [1, 1]}
    assert len(failed) == 2 * ATTEMPTS


def test_ratios_are_those_within_a_round() -> None:
    ours = [{"rate": 10}, {"rate": 100}, None, {"rate": 30}]
    others = [{"rate": 5}, {"rate": 20}, {"rate": 1}, None]
    found = ratios(ours, others, "rate")
    assert found == {"median": 3.5, "min": 2.0, "max": 5.0}
    assert shown(found) == "3.50 (2.00 to 5.00)"


def test_nothing_measured_has_no_spread() -> None:
    assert spread([]) is None
    assert shown(None) == "-"

"""The comparison of instruction counts: its verdict, and that its loads still run."""

import pytest

from benches import instruction_loads, instructions


def test_only_growth_beyond_the_tolerance_is_a_regression() -> None:
    before = {"renew_one": 100.0, "renew_many": 100.0, "compute_ttl": 100.0}
    now = {"renew_one": 111.0, "renew_many": 109.0, "compute_ttl": 50.0}
    assert instructions.regressions(before, now) == ["renew_one"]


@pytest.mark.parametrize("name", instructions.LOADS)
def test_the_start_of_a_run_is_not_counted(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    each = instruction_loads.BATCH
    monkeypatch.setattr(instructions, "count", lambda _, __, rounds: 10**9 + 7 * rounds * each)
    # It runs the load once, without valgrind.
    assert instructions.per_operation(instructions.builds.TODAY.python, name) == 7

"""Values and locks stay linearizable while servers are lost: a short run of `linearizable.py`."""

from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from tests.cluster.long_runs.linearizable import caught_plants, failure, run
from tests.cluster.support.coordination_load import Load
from tests.cluster.support.linearizability import by_key

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


def check(load: Load) -> None:
    """Checks what the clients saw, and that it was enough to see anything."""
    assert failure(load.all_calls()) is None
    assert not load.counter_violations()
    assert load.counter.of_kind("refused")
    assert len({view.first for view in load.readers.mirrored}) > 1
    assert not load.resource.violations
    assert Counter(call.kind for call in load.calls).keys() == {"read", "put", "delete", "refused"}
    assert len(set(load.resource.holders.values())) > 1


@pytest.fixture(scope="module")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> Load:
    """A short run."""
    folder = tmp_path_factory.mktemp("linearizable")
    load, _ = run(folder, seconds=8, seed=1, clients=5, has_plants=True)
    return load


def test_values_and_locks_are_linearizable_while_servers_are_lost(recorded: Load):
    check(recorded)


@pytest.mark.parametrize("feature", ["if_held", "snapshot", "mirror"])
def test_a_planted_bug_is_caught(recorded: Load, feature: str):
    assert caught_plants(recorded)[feature]


def test_a_stale_read_is_found_in_a_recorded_history(recorded: Load):
    calls = max(by_key(recorded.calls).values(), key=len)
    old = next(call for call in calls if call.kind == "put" and call.made)
    # Once the load has ended every key is read again.
    last = max(calls, key=lambda call: call.began)
    assert last.before != old.made
    stale = replace(
        last, value=old.value, before=old.made, began=last.ended + 1, ended=last.ended + 2
    )
    found = failure([*recorded.calls, stale])
    assert found is not None
    assert (found[-1]["key"], found[-1]["value"]) == (stale.key, stale.value)
    assert len(found) < len(calls) / 2


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_values_and_locks_are_linearizable_through_minutes_of_faults(tmp_path: Path):
    load, faults = run(tmp_path, seconds=300, seed=2, clients=6)
    check(load)
    assert faults.of_leaders > 0

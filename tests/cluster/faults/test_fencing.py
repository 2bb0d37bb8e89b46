"""A singleton never runs twice, whatever happens to its worker: a short run of `fencing.py`."""

from pathlib import Path

import pytest

from tests.cluster.long_runs.fencing import FAULTS, Runs, fleet
from tests.cluster.support.namespaces import why_not
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300), pytest.mark.timing]


@pytest.fixture(scope="module")
def _host_can_cut() -> None:
    require(ip="iproute2")
    reason = why_not()
    if reason is not None:
        pytest.skip(f"not run, hosts can't be cut from each other here: {reason}")


@pytest.mark.usefixtures("_host_can_cut")
def test_a_singleton_never_runs_twice_and_a_lost_replica_is_stopped_in_time(tmp_path: Path):
    with fleet(tmp_path, pairs=3) as made:
        runs = Runs(made, seed=1)
        runs.run(len(FAULTS))
        assert runs.runs == dict.fromkeys(FAULTS, 1)

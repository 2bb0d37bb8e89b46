"""In mode `static`, acknowledged changes survive a leader that is killed while they arrive."""

from pathlib import Path

import pytest

from tests.cluster.long_runs.static_scales import SERVICES, Kills
from tests.cluster.support.static_nodes import StaticNodes

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600), pytest.mark.timing]


@pytest.mark.parametrize("kills", [2, pytest.param(20, marks=pytest.mark.slow)])
def test_changes_acknowledged_by_a_killed_leader_survive(tmp_path: Path, kills: int):
    nodes = StaticNodes(tmp_path)
    try:
        nodes.form()
        nodes.wait_ready()
        running = Kills(nodes, seed=kills)
        for _ in range(kills):
            running.run()
        assert sum(service.acknowledged for service in running.services) > SERVICES
    finally:
        nodes.close()

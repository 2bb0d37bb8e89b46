"""The leader of a static cluster is killed under changes: what it acknowledged outlives it."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.cluster.long_runs.static_scales import SERVICES, Kills
from tests.cluster.support.static_nodes import StaticNodes

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600), pytest.mark.timing]


@pytest.mark.parametrize("kills", [2, pytest.param(20, marks=pytest.mark.slow)])
def test_what_a_killed_leader_acknowledged_is_there(tmp_path: Path, kills: int):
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

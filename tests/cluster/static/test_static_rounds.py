"""A static cluster loses its leader in each way: all others name the same next one."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.long_runs.static_rounds import FAULTS, Rounds, faults
from tests.cluster.support.namespaces import Network, why_not
from tests.cluster.support.static_nodes import StaticNodes
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300), pytest.mark.timing]

SEED = 7


@pytest.fixture
def network() -> Iterator[Network]:
    require(ip="iproute2")
    reason = why_not()
    if reason is not None:
        pytest.skip(f"not run, hosts can't be cut from each other here: {reason}")
    with Network(3) as made:
        yield made


def test_the_next_node_leads_whatever_happens_to_the_leader(tmp_path: Path, network: Network):
    nodes = StaticNodes(tmp_path, 3, network)
    try:
        nodes.form()
        nodes.wait_ready()
        rounds = Rounds(nodes, network, SEED)
        for fault in faults(FAULTS, len(FAULTS), SEED):
            assert rounds.run(fault).wrong == ()
        # What one node sends another is lost, in that direction alone: neither hears the other.
        network.cut(3, 1)
        assert nodes.leader(among=[nodes[1], nodes[2]]) is nodes[1]
        nodes.wait_leader(nodes[3], 2)
        network.heal()
        nodes.wait_leader(nodes[3], 1)
    finally:
        nodes.close()

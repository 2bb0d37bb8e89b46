"""Real nodes of mode `static`, which probe each other and have no vote."""

from pathlib import Path
from typing import Any

from tests.cluster.support.namespaces import Network
from tests.cluster.support.servers import OneServer, Servers
from tests.harness import eventually
from tests.patience import PATIENCE


class StaticNodes(Servers):
    """Nodes of mode `static`; the port of a server's Raft is that of its probes."""

    def __init__(
        self,
        root: Path,
        count: int = 3,
        network: Network | None = None,
        *,
        interval: int = 1,
        threshold: int = 4,
    ) -> None:
        super().__init__(root, count, network)
        #: Seconds between two probes. Short, so that a death is noticed soon.
        self.interval = interval
        #: Seconds without an answer until a node has failed. Long enough for a busy machine.
        self.threshold = threshold

    def cluster_block(self, server: OneServer) -> dict[str, Any]:
        return {
            "mode": "static",
            "node_id": server.node_id,
            "peers": [{"id": each.node_id, "api_addr": each.raft} for each in self.all],
            "heartbeat_interval": self.interval,
            "failure_threshold": self.threshold,
        }

    def wait_ready(self) -> None:
        """Waits until each node finds all others healthy."""
        ready = ["Ready"] * len(self.all)
        for node in self.all:
            eventually(
                lambda node=node: states(node) == ready,
                within=PATIENCE,
                what=f"node {node.node_id} finds all Ready",
            )

    def wait_leader(self, node: OneServer, leader: int) -> None:
        """Waits until a node names the node with this id as the leader."""
        eventually(
            lambda: node.status()["leader"] == leader,
            within=PATIENCE,
            what=f"node {node.node_id} follows {leader}",
        )


def states(node: OneServer) -> list[str]:
    """The states of all nodes, as this one sees them."""
    return [item["state"] for item in node.get("/api/v1/cluster/nodes")["items"]]

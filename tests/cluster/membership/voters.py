"""A cluster of servers in mode `raft`."""

from typing import Any

from tests.cluster.support.servers import OneServer, Servers


class Voters(Servers):
    """Servers of mode `raft`."""

    def cluster_block(self, server: OneServer) -> dict[str, Any]:
        return {
            "mode": "raft",
            "node_id": server.node_id,
            "peers": [each.peer for each in self.all],
        }

"""A cluster whose only server also runs the replicas."""

from typing import Any

from tests.cluster.support.servers import OneServer, Servers


class SingleNode(Servers):
    def cluster_block(self, server: OneServer) -> dict[str, Any]:
        return {"mode": "single-node"}

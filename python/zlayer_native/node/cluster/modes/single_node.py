"""Start mode `single-node`: one process that is always the leader, with a local log."""

from __future__ import annotations

from zlayer_native.node.cluster.modes.peer_node import start_peer_node
from zlayer_native.node.config import Config
from zlayer_native.node.serving.running_server import RunningServer

_NODE_ID = 1


async def start_single_node(config: Config) -> RunningServer:
    """Start the node; raises as `Cluster.open`."""
    return await start_peer_node(config, "single-node", _NODE_ID)

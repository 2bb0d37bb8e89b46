"""Start mode `single-node`: one process that is always the leader, with a local log."""

from zlayer_native.node.cluster.modes.peer_node import start_peer_node
from zlayer_native.node.cluster.modes.peer_options import SINGLE_NODE_ID
from zlayer_native.node.serving.running_server import RunningServer
lazy from zlayer_native.node.config import Config
lazy from zlayer_native.node.config.default_config import DefaultConfig


async def start_single_node(config: Config | DefaultConfig) -> RunningServer:
    """Start the node; raises as `Cluster.open`."""
    return await start_peer_node(config, "single-node", SINGLE_NODE_ID)

"""Start mode `raft`: one of several voters, without workers."""

from zlayer_native.node.cluster.bootstrap import raft_options
from zlayer_native.node.cluster.modes.peer_node import start_peer_node
from zlayer_native.node.config import Config, Raft
from zlayer_native.node.serving.running_server import RunningServer


async def start_raft(config: Config, cluster: Raft) -> RunningServer:
    """Start one of the peers; raises as `Cluster.open`."""
    return await start_peer_node(config, "raft", cluster.node_id, raft=raft_options(cluster, None))

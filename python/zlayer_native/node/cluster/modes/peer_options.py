"""The core's options for a server that is also a node, and has no workers."""

from zlayer_native._bridge.lease import AdaptiveTtlConfig
from zlayer_native.identity.port_keys import PortKeys
from zlayer_native.node.cluster.server_runtime import core_options
lazy from zlayer_native.model.generated.server_options import ServerOptions
lazy from zlayer_native.node.config import Config
lazy from zlayer_native.node.config.default_config import DefaultConfig

#: Id of the server in mode `single-node`.
SINGLE_NODE_ID = 1

#: Lease times for a server that is also a node. There are few servers, each with a session to
#: itself, so frequent heartbeats are cheap. They also bound how long a new leader takes to notice
#: that its predecessor has died.
PEER_TTL = AdaptiveTtlConfig(min_ttl_secs=5, max_ttl_secs=5, grace_secs=5, failover_ttl_secs=10)

#: Only this process connects to the worker port, for its own session.
_OWN_PORT = "127.0.0.1:0"


def peer_options(
    config: Config | DefaultConfig, node_id: int, keys: PortKeys, ttl: AdaptiveTtlConfig = PEER_TTL
) -> ServerOptions:
    """Return the options, without those of Raft or of mode `static`; see `core_options`."""
    options = core_options(config, node_id, keys, ttl, listen=_OWN_PORT)
    options["dns"] = config.dns.bind
    return options

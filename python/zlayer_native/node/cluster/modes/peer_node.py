"""Starts a server that is also a node and has no workers, as in `single-node` and `raft`."""

import contextlib
from collections.abc import Callable

from zlayer_native._bridge.lease import AdaptiveTtlConfig
from zlayer_native.identity.server_certificates import ServerCertificates
from zlayer_native.model.generated.server_options import MemberOptions, RaftOptions, StaticOptions
from zlayer_native.node.cluster import server_runtime
from zlayer_native.node.cluster.bootstrap import announce_address, bootstrap_single
from zlayer_native.node.cluster.modes.own_address import own_address
from zlayer_native.node.cluster.modes.peer_options import PEER_TTL, peer_options
from zlayer_native.node.cluster.own_node import start_own_node
from zlayer_native.node.cluster.port_identity import PortIdentity
from zlayer_native.node.serving.running_server import RunningServer
lazy from zlayer_native.node.config import Config
lazy from zlayer_native.node.config.default_config import DefaultConfig


async def start_peer_node(
    config: Config | DefaultConfig,
    mode: str,
    node_id: int,
    *,
    raft: RaftOptions | None = None,
    static: StaticOptions | None = None,
    ttl: AdaptiveTtlConfig = PEER_TTL,
) -> RunningServer:
    """Start a server; raises as `Cluster.open`.

    Args:
        config: the whole configuration.
        mode: name of the mode.
        node_id: id of this server.
        raft: Raft options; None in a mode without Raft.
        static: options for probing the other nodes; None outside mode `static`.
        ttl: how long a node may stay silent.
    """
    folder = config.data_dir / "cluster"
    others = (raft["members"] if raft else ()) or (static["peers"] if static else ())
    authority = await server_runtime.open_authority(folder, len(others), config.ca)
    certificates = ServerCertificates(authority, folder, node_id)
    options = peer_options(config, node_id, certificates.port_keys(), ttl)
    if raft is not None:
        options["raft"] = raft
    if static is not None:
        options["static_cluster"] = static
    async with contextlib.AsyncExitStack() as exits:
        core = await server_runtime.start_core(options)
        exits.push_async_callback(core.stop)
        server_runtime.use_cluster_clock(core, authority)
        ports = PortIdentity(core, authority, certificates)
        if raft is not None:
            this_server: MemberOptions = {
                "id": node_id,
                "raft_addr": raft["advertise"] or core.raft_address or "",
                "api_addr": raft["api_addr"],
            }
            if not raft["members"]:
                await bootstrap_single(core, this_server)
            announcing = server_runtime.background_tasks(announce_address(core, this_server))
            await exits.enter_async_context(announcing)
        conditions: list[Callable[[], bool]] = []
        await start_own_node(
            exits,
            config,
            core,
            authority,
            ports,
            address=config.advertise or await own_address(config, node_id),
            is_alone=not others,
            keep_replicas_if=conditions,
        )
        return RunningServer(
            mode=mode,
            node_id=node_id,
            core=core,
            load_certificates=lambda: certificates,
            exits=exits.pop_all(),
            keep_replicas_if=conditions.append,
        )

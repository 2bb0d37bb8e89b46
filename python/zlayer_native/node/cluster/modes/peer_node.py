"""Starts a server that is also a node and has no workers, as in `single-node` and `raft`."""

from __future__ import annotations

import contextlib
import dataclasses
import threading
from pathlib import Path
from typing import Any

from zlayer_native._bridge.lease import AdaptiveTtlConfig
from zlayer_native._bridge.server import Server
from zlayer_native.model.generated.server_options import MemberOptions, RaftOptions, StaticOptions
from zlayer_native.node.cluster import server_runtime
from zlayer_native.node.cluster.bootstrap import announce_address, bootstrap_single
from zlayer_native.node.cluster.modes.own_address import own_address
from zlayer_native.node.cluster.port_identity import PortIdentity
from zlayer_native.node.cluster.replica_material import serve_replica_material
from zlayer_native.node.cluster.self_session import is_removed, run_self_session, stop_replicas
from zlayer_native.node.config import Config
from zlayer_native.node.config.private_paths import private_paths
from zlayer_native.node.config.service_settings import service_settings
from zlayer_native.node.identity.server_certificates import ServerCertificates
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.replicas.isolation.bulkhead import end_threads
from zlayer_native.replicas.settings import runnable

_STOP_SECS = 5.0

#: Only this process connects to the worker port, for its own session.
_OWN_PORT = "127.0.0.1:0"

#: Lease times for a server that is also a node. There are few servers, each with a session to
#: itself, so frequent heartbeats are cheap. They also bound how long a new leader takes to notice
#: that its predecessor has died.
_TTL = AdaptiveTtlConfig(min_ttl_secs=5, max_ttl_secs=5, grace_secs=5, failover_ttl_secs=10)


async def start_peer_node(
    config: Config,
    mode: str,
    node_id: int,
    *,
    raft: RaftOptions | None = None,
    static: StaticOptions | None = None,
    ttl: AdaptiveTtlConfig = _TTL,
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
    options = server_runtime.core_options(
        config, node_id, authority, certificates, ttl, listen=_OWN_PORT
    )
    options["dns"] = config.dns.bind
    if raft is not None:
        options["raft"] = raft
    if static is not None:
        options["static_cluster"] = static
    async with contextlib.AsyncExitStack() as exits:
        core = await server_runtime.start_core(options)
        exits.push_async_callback(core.stop, _STOP_SECS)
        server_runtime.use_cluster_clock(core, authority)
        coroutines: list[Any] = [
            server_runtime.rotate_certificates(PortIdentity(core, authority, certificates)),
            serve_replica_material(core, authority),
        ]
        if raft is not None:
            this_server: MemberOptions = {
                "id": node_id,
                "raft_addr": raft["advertise"] or core.raft_address or "",
                "api_addr": raft["api_addr"],
            }
            if not raft["members"]:
                await bootstrap_single(core, this_server)
            coroutines.append(announce_address(core, this_server))
        address = config.advertise or await own_address(config, node_id)
        services = runnable(
            service_settings(config.services, advertise=address, private=private_paths(config))
        )
        if services is not None and not others:
            # There is no other node that could take over what runs here.
            services = dataclasses.replace(services, stop_secs=0.0)
        replicas = config.data_dir.absolute() / "services"
        exits.push_async_callback(end_threads)
        exits.push_async_callback(_stop_if_removed, core, replicas, node_id)
        keep_replicas = threading.Event()
        coroutines.append(
            run_self_session(
                core, authority, node_id, config.name, services, replicas, keep_replicas.is_set
            )
        )
        await exits.enter_async_context(server_runtime.background_tasks(*coroutines))
        return RunningServer(
            mode=mode,
            node_id=node_id,
            core=core,
            authority=authority,
            certificates=certificates,
            exits=exits.pop_all(),
            keep_replicas=keep_replicas.set,
        )


async def _stop_if_removed(core: Server, replicas: Path, node_id: int) -> None:
    """Stop the replicas of a server that learned of its removal before it adopted them."""
    if is_removed(core):
        await stop_replicas(replicas, node_id)

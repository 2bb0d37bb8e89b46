"""Starts a server, for the daemon and for `Cluster.open`. This is where the mode is chosen."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from zlayer_native.errors import NotSupported
from zlayer_native.node.cluster.known_cluster import check_known_cluster
from zlayer_native.node.config import Config, Raft, SingleNode, Static, WorkerTierServer
from zlayer_native.node.serving.host import Host
from zlayer_native.node.serving.operated_server import OperatedServer, missing_library_error
from zlayer_native.node.serving.running_server import RunningServer

if TYPE_CHECKING:
    from zlayer_native.api.security.auth import Authenticator
    from zlayer_native.node.serving.served_api import ServedApi


async def start_server(
    config: Config, host: Host, *, serve_api: bool, program: Authenticator | None = None
) -> OperatedServer:
    """Start a server; raises as `Cluster.open`. It answers on all its ports when this returns.

    Args:
        config: a server's configuration.
        host: the process that runs the server.
        serve_api: whether the HTTP API listens on the network.
        program: authenticates the program that embeds the server, if there is one.
    """
    check_known_cluster(config)
    async with contextlib.AsyncExitStack() as undo:
        served = None
        if serve_api:
            # Bind first, so that a second server on the same address fails before it changes
            # anything.
            served = await _bind_api(config, host)
            undo.push_async_callback(served.stop)
        server = await _start_mode(config, served)
        undo.push_async_callback(server.exits.aclose)
        operated = OperatedServer(config, server, host, served, program)
        await operated.start()
        undo.pop_all()
    return operated


async def _bind_api(config: Config, host: Host) -> ServedApi:
    try:
        from zlayer_native.node.serving.served_api import ServedApi  # Loads the HTTP server.
    except ModuleNotFoundError as error:
        raise missing_library_error(error) from None
    return await ServedApi.bind(config, host)


async def _start_mode(config: Config, served: ServedApi | None) -> RunningServer:
    # Imported late, as each mode loads something that others don't need: grpc, or the replica
    # runner.
    match cluster := config.cluster:
        case SingleNode():
            from zlayer_native.node.cluster.modes.single_node import start_single_node

            return await start_single_node(config)
        case Raft():
            from zlayer_native.node.cluster.modes.raft import start_raft

            return await start_raft(config, cluster)
        case Static():
            from zlayer_native.node.cluster.modes.static import start_static

            return await start_static(config, cluster, served.static_api() if served else None)
        case WorkerTierServer():
            from zlayer_native.node.cluster.modes.worker_tier import start_worker_tier

            api_addr = served.announced_address if served else None
            return await start_worker_tier(config, cluster, api_addr=api_addr)
    raise NotSupported(f"mode {cluster.mode} can't be opened as a Cluster")

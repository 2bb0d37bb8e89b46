"""Starts a server, for the daemon and for `Cluster.open`. This is where the mode is chosen."""

import contextlib

from zlayer_native.errors import NotSupported
from zlayer_native.node.cluster.known_cluster import check_known_cluster
from zlayer_native.node.config.default_config import DefaultConfig, as_model
from zlayer_native.node.folder.shared_folder import SharedFolder
from zlayer_native.node.serving.host import Host
from zlayer_native.node.serving.operated_server import OperatedServer, missing_library_error
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.system.files import private_files as files
lazy from zlayer_native.node.cluster.modes.light_node import start_light_node
lazy from zlayer_native.node.cluster.modes.raft import start_raft
lazy from zlayer_native.node.cluster.modes.single_node import start_single_node
lazy from zlayer_native.node.cluster.modes.static import start_static
lazy from zlayer_native.node.cluster.modes.worker_tier import start_worker_tier
lazy from zlayer_native.node.config import Config, Raft, SingleNode, Static, WorkerTierServer
lazy from zlayer_native.node.serving.served_api import ServedApi


async def start_server(
    config: Config | DefaultConfig,
    host: Host,
    *,
    serve_api: bool,
    folder: SharedFolder | None = None,
) -> OperatedServer:
    """Start a server; raises as `Cluster.open`. It answers on all its ports when this returns.

    Args:
        config: a server's configuration.
        host: the process that runs the server.
        serve_api: whether the HTTP API listens on the network.
        folder: the data folder, if the caller has locked it. The server closes it when it stops.
    """
    check_known_cluster(config)
    async with contextlib.AsyncExitStack() as undo:
        if folder is None:
            folder = undo.enter_context(contextlib.closing(SharedFolder(config.data_dir)))
            _lock(folder)
        served = None
        if serve_api:
            # Bind first, so that a second server on the same address fails before it changes
            # anything.
            served = await _bind_api(as_model(config), host)
            undo.push_async_callback(served.stop)
        server = await _start_mode(config, served)
        undo.push_async_callback(server.exits.aclose)
        operated = OperatedServer(config, server, host, served, folder)
        await operated.start()
        undo.pop_all()
    return operated


def _lock(folder: SharedFolder) -> None:
    if not folder.is_own:
        files.check_private_dir(folder.path)
    if not folder.try_lock():
        record = folder.read_record() if folder.is_listening() else None
        server = f", a server at {record.api_url}" if record and record.api_url else ""
        raise folder.in_use_error(
            f"{server}: stop it first, or start this one with another --data-dir"
        )


async def _bind_api(config: Config, host: Host) -> ServedApi:
    try:
        from zlayer_native.node.serving.served_api import ServedApi  # Loads the HTTP server.
    except ModuleNotFoundError as error:
        raise missing_library_error(error) from None
    return await ServedApi.bind(config, host)


async def _start_mode(config: Config | DefaultConfig, served: ServedApi | None) -> RunningServer:
    if isinstance(config, DefaultConfig):
        return await (start_light_node(config) if served is None else start_single_node(config))
    match cluster := config.cluster:
        case SingleNode():
            return await start_single_node(config)
        case Raft():
            return await start_raft(config, cluster)
        case Static():
            return await start_static(config, cluster, served.static_api() if served else None)
        case WorkerTierServer():
            api_addr = served.announced_address if served else None
            return await start_worker_tier(config, cluster, api_addr=api_addr)
    raise NotSupported(f"mode {cluster.mode} can't be opened as a Cluster")

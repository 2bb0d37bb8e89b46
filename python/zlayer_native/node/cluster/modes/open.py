"""Implementation of `Cluster.open`: it decides whether this process serves, or is a guest."""

import asyncio
import contextlib
import json
import time
from collections.abc import Mapping
from os import PathLike
from pathlib import Path
from typing import Any

from zlayer_native.errors import ConfigError, ForkedProcess, IdentityError, NotSupported
from zlayer_native.library.locks.hold import running_loop
from zlayer_native.node.cluster.base import Cluster, Configured, OpenOptions
from zlayer_native.node.cluster.guest import GuestCluster
from zlayer_native.node.folder.keywords import config_of_keywords
from zlayer_native.node.folder.serving_record import ServingRecord, plain_config
from zlayer_native.node.folder.shared_folder import SharedFolder
from zlayer_native.system.files import presence
from zlayer_native.system.files import private_files as files
from zlayer_native.system.forks import reopen_after_fork
from zlayer_native.system.log import get_logger

# A guest that was opened with keywords loads these only when it takes over.
lazy from zlayer_native.model.reporting.problems import Advice
lazy from zlayer_native.node.cluster.core import CoreCluster
lazy from zlayer_native.node.cluster.known_cluster import check_known_cluster
lazy from zlayer_native.node.cluster.modes.start import start_server
lazy from zlayer_native.node.cluster.server_runtime import install_keys
lazy from zlayer_native.node.cluster.static_cluster import StaticCluster
lazy from zlayer_native.node.config import Config
lazy from zlayer_native.node.config.advice import advise, advise_embedded
lazy from zlayer_native.node.config.default_config import DefaultConfig
lazy from zlayer_native.node.config.load import is_document, resolve
lazy from zlayer_native.node.serving.host import Host
lazy from zlayer_native.node.serving.operated_server import OperatedServer

__all__ = ["Cluster", "open_cluster"]

#: Seconds that another process has to start the folder's server, which may replay a long log.
_START_SECS = 120.0
#: Seconds to wait for a process that has only the log open. A killed server closes that last.
_LOG_HOLDER_SECS = 2.0
#: Seconds between checks of a folder whose server is starting.
_RETRY_SECS = 0.01

_log = get_logger("zlayer_native.cluster.modes.open")


async def open_cluster(options: OpenOptions) -> Cluster:
    """Open a data folder in this program; raises as `Cluster.open`."""
    loaded = None
    if options.config is None:
        wanted = config_of_keywords(options.data_dir or "", options.peers, options.node_id)
        data_dir = Path(wanted["data_dir"])
    else:
        config, _ = loaded = _load(options.config, options.serve_api)
        wanted, data_dir = plain_config(config, only_set=True), config.data_dir
        if config.cluster_id is not None and not SharedFolder.was_opened(data_dir):
            check_known_cluster(config)
    if loaded is None and options.peers is not None and not SharedFolder.was_opened(data_dir):
        loaded = _load(wanted, options.serve_api)  # Invalid peers must not create the folder.
    cluster: Cluster
    with contextlib.ExitStack() as unless_open:
        folder = unless_open.enter_context(contextlib.closing(SharedFolder(data_dir)))
        if (record := await _lock_or_find_server(folder)) is None:
            if loaded is None and (defaults := _default_config(wanted)):
                cluster = await _serve(folder, defaults, [], options)
            else:
                loaded = loaded or _load(wanted, options.serve_api)
                cluster = await _serve(folder, *loaded, options)
        else:
            record.check_guest(folder.path, wanted, serve_api=options.serve_api)
            _check_keys(options.keys_file, record)
            cluster = GuestCluster(folder, record, options.timeout, _serve_as_recorded)
        unless_open.pop_all()
    if cluster.mode != "static":
        path, timeout = folder.path, options.timeout
        reopen_after_fork(cluster, lambda: _rejoin(path, timeout), kind=GuestCluster)
    return cluster


async def _lock_or_find_server(folder: SharedFolder) -> ServingRecord | None:
    """Lock the folder and return None, or return the record of the server to be a guest of."""
    began = served = time.monotonic()
    while True:
        # Guests without a server take over, or wait for their daemon; a newcomer does the same.
        if (folder.is_listening() or folder.has_guests()) and (record := folder.read_record()):
            return record
        if folder.is_own and folder.try_lock():
            return None
        now = time.monotonic()
        if folder.is_locked():
            served = now
            if (record := folder.read_record()) and folder.holder() == f"process {record.pid}":
                _check_takes_guests(folder, record)
        elif not folder.is_own:
            files.check_private_dir(folder.path)
            raise IdentityError(f"{folder.path / 'run'} belongs to another user than its folder")
        if now - served > _LOG_HOLDER_SECS:
            raise folder.in_use_error(
                ", which takes no guests, such as zlayer-native 0.6.0 or a restore: stop or upgrade"
                " that process"
            )
        if now - began > _START_SECS:
            raise folder.in_use_error(
                f", which has not opened its socket within {_START_SECS:g} s: check that it is not"
                " stopped, and that it runs on this machine"
            )
        await asyncio.sleep(_RETRY_SECS)


def _check_takes_guests(folder: SharedFolder, record: ServingRecord) -> None:
    if record.refusal:
        raise folder.in_use_error(f", which takes no guests, because {record.refusal}")


def _check_keys(keys_file: Path | None, record: ServingRecord) -> None:
    """Check that a guest's keys file is the running cluster's. A guest does not need the file."""
    if keys_file is None:
        return
    try:
        cluster_id = json.loads(json.loads(keys_file.read_bytes())["cluster.json"])["cluster_id"]
    except OSError, ValueError, KeyError, TypeError:
        return
    if cluster_id != record.cluster_id:
        raise ConfigError(
            f"keys_file: {keys_file} belongs to cluster {cluster_id}, but process {record.pid}"
            f" serves cluster {record.cluster_id} in this folder: pass that cluster's keys"
        )


def _rejoin(data_dir: Path, timeout: float | None) -> Cluster:
    """Become a guest of the folder that the parent of this forked child has opened."""
    if running_loop() is None:
        raise ForkedProcess("this cluster reconnects after a fork: use it in a running event loop")
    with contextlib.ExitStack() as unless_open:
        folder = unless_open.enter_context(contextlib.closing(SharedFolder(data_dir)))
        if (record := folder.read_record()) is None:
            raise ForkedProcess(f"{data_dir} has no record of its server: open it again")
        _check_takes_guests(folder, record)
        cluster = GuestCluster(folder, record, timeout, _serve_as_recorded)
        unless_open.pop_all()
    return cluster


async def _serve(
    folder: SharedFolder, config: Config | DefaultConfig, advice: list[Advice], options: OpenOptions
) -> Cluster:
    for line in advice:
        _log.warning(str(line))
    if options.keys_file is not None:
        await install_keys(config, options.keys_file)
    operated = await start_server(config, Host(), serve_api=options.serve_api, folder=folder)
    kind = StaticCluster if config.cluster.mode == "static" else CoreCluster
    return kind(operated, options.timeout)


async def _serve_as_recorded(folder: SharedFolder, record: ServingRecord) -> OperatedServer:
    document: dict[str, Any] = record.config | {"data_dir": folder.path}
    config = _default_config(document) or Config(**document)
    return await start_server(config, Host(), serve_api=bool(record.api_url), folder=folder)


def _default_config(document: Mapping[str, Any]) -> DefaultConfig | None:
    """Return the configuration if it sets only a valid data folder, and so needs no models."""
    if document.keys() == {"data_dir"}:
        with contextlib.suppress(ValueError):
            return DefaultConfig(document["data_dir"])
    return None


def _refuse_folder(config_file: Path) -> None:
    with contextlib.suppress(OSError):  # Reading the file fails too, and names the cause.
        if presence.is_dir(config_file):
            raise ConfigError(
                f"{config_file} is a folder, and not a configuration file: to keep the data there,"
                f" pass data_dir={str(config_file)!r}"
            )


def _load(configured: Configured, serve_api: bool) -> tuple[Config, list[Advice]]:
    """Return the whole configuration of a server, and the warnings about its settings."""
    if isinstance(configured, str | PathLike):
        _refuse_folder(Path(configured))
        resolved = resolve(Path(configured))
        config = resolved.config
        advice = resolved.advice() + advise_embedded(config, serve_api, resolved.origin_of)
    else:
        if isinstance(configured, Mapping):
            document = configured if is_document(configured) else {"cluster": {**configured}}
            config = Config(**document)
        else:
            config = configured if isinstance(configured, Config) else Config(cluster=configured)
        advice = advise(config) + advise_embedded(config, serve_api)
    if config.cluster.is_worker_tier_worker():
        raise NotSupported(
            "a worker's configuration can't open a Cluster: use zlayer_native.Worker"
        )
    return config, advice


Cluster.opener = open_cluster

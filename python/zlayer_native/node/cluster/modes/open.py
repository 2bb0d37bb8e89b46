"""Implementation of `Cluster.open`."""

from __future__ import annotations

from collections.abc import Mapping
from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING

from zlayer_native.errors import NotSupported
from zlayer_native.node.cluster.base import Cluster
from zlayer_native.node.cluster.core import CoreCluster
from zlayer_native.node.cluster.modes.start import start_server
from zlayer_native.node.cluster.static_cluster import StaticCluster
from zlayer_native.node.config import Config, Static
from zlayer_native.node.config.advice import advise, advise_embedded
from zlayer_native.node.config.load import is_document, resolve
from zlayer_native.node.serving.host import Host
from zlayer_native.node.serving.in_process import InProcessBackend, ProgramToken
from zlayer_native.system.log import get_logger

if TYPE_CHECKING:
    from zlayer_native.model.reporting.problems import Advice
    from zlayer_native.node.cluster.base import Configured

__all__ = ["Cluster", "open_cluster"]

_log = get_logger("zlayer_native.cluster.modes.open")


async def open_cluster(config: Configured, serve_api: bool = False) -> CoreCluster:
    """Start a server in this program; arguments and errors are those of `Cluster.open`."""
    loaded, advice = _load(config, serve_api)
    if loaded.cluster.is_worker_tier_worker():
        raise NotSupported(
            "a worker's configuration can't open a Cluster: use zlayer_native.Worker"
        )
    for line in advice:
        _log.warning(str(line))
    token = ProgramToken()
    operated = await start_server(loaded, Host(), serve_api=serve_api, program=token)
    kind = StaticCluster if isinstance(loaded.cluster, Static) else CoreCluster
    return kind(operated, InProcessBackend(operated, token))


def _load(configured: Configured, serve_api: bool) -> tuple[Config, list[Advice]]:
    """Return the whole configuration, and the warnings about its settings."""
    if isinstance(configured, str | PathLike):
        resolved = resolve(Path(configured))
        config = resolved.config
        return config, resolved.advice() + advise_embedded(config, serve_api, resolved.origin_of)
    if isinstance(configured, Mapping):
        config = Config(**(configured if is_document(configured) else {"cluster": {**configured}}))
    else:
        config = configured if isinstance(configured, Config) else Config(cluster=configured)
    return config, advise(config) + advise_embedded(config, serve_api)


Cluster.opener = open_cluster

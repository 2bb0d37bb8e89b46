"""The tasks that make a server also a node, which runs replicas."""

import dataclasses
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from pathlib import Path

from zlayer_native._bridge.server import Server
from zlayer_native.identity.authority import Authority
from zlayer_native.node.cluster.port_identity import PortIdentity
from zlayer_native.node.cluster.replica_material import serve_replica_material
from zlayer_native.node.cluster.self_session import is_removed, run_self_session, stop_replicas
from zlayer_native.node.cluster.server_runtime import rotate_certificates
from zlayer_native.node.config.private_paths import private_paths
from zlayer_native.node.config.service_settings import service_settings
from zlayer_native.replicas.isolation.bulkhead import end_threads
from zlayer_native.replicas.settings import runnable
from zlayer_native.system.supervision import background_tasks
lazy from zlayer_native.node.config import Config
lazy from zlayer_native.node.config.default_config import DefaultConfig


async def start_own_node(
    exits: AsyncExitStack,
    config: Config | DefaultConfig,
    core: Server,
    authority: Authority,
    ports: PortIdentity,
    *,
    address: str | None,
    is_alone: bool,
    keep_replicas_if: Sequence[Callable[[], bool]],
) -> None:
    """Start the node in the background.

    Args:
        exits: stops the node.
        config: the whole configuration.
        core: the running core.
        authority: the cluster's CA.
        ports: renews the core's certificate.
        address: IP address of the replicas; None lets the core choose.
        is_alone: whether the cluster has no other node.
        keep_replicas_if: if one of these holds at the stop, the replicas keep running.
    """
    node_id = core.node_id
    services = runnable(
        service_settings(config.services, advertise=address, private=private_paths(config))
    )
    if services is not None and is_alone:
        # There is no other node that could take over what runs here.
        services = dataclasses.replace(services, stop_secs=0.0)
    replicas = config.data_dir.absolute() / "services"
    exits.push_async_callback(end_threads)
    exits.push_async_callback(_stop_if_removed, core, replicas)

    def keeps_replicas() -> bool:
        return any(condition() for condition in keep_replicas_if)

    tasks = background_tasks(
        rotate_certificates(ports),
        serve_replica_material(core, authority),
        run_self_session(core, authority, node_id, config.name, services, replicas, keeps_replicas),
    )
    await exits.enter_async_context(tasks)


async def _stop_if_removed(core: Server, replicas: Path) -> None:
    """Stop the replicas of a server that learned of its removal before it adopted them."""
    if is_removed(core):
        await stop_replicas(replicas, core.node_id)

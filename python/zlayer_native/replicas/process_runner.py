"""Assembles the runner for a node whose replicas are processes."""

import functools
from pathlib import Path
from typing import Any

from zlayer_native.replicas.additions import Provider
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.network.networks import Networks
from zlayer_native.replicas.runner import ServiceRunner
from zlayer_native.replicas.settings import CacheSettings, ServiceSettings
from zlayer_native.replicas.storage.host_paths import HostPaths
from zlayer_native.replicas.supplying.identities import IdentityProvider
from zlayer_native.replicas.supplying.needs import NeedsProvider
from zlayer_native.replicas.supplying.preparer import Preparer
from zlayer_native.replicas.supplying.roots import Roots
from zlayer_native.replicas.supplying.secrets import SecretsProvider
from zlayer_native.system.machine.gpus import Gpus
lazy from zlayer_native.replicas.preparing.programs import Programs


def process_runner(
    session: Any,
    folder: Path,
    node_id: int,
    gpus: Gpus,
    *,
    data_dir: Path,
    services: ServiceSettings | None,
    tunnel_key: str = "",
) -> ServiceRunner:
    """Return a runner that prepares replicas, and runs them with the guard.

    Args:
        session: the node's session.
        folder: holds the guard, its logs and the replicas' folders.
        node_id: id of this node.
        gpus: all GPUs that this node offers.
        data_dir: the outermost ancestor of `folder` whose mode may be changed.
        services: how this node runs services; None if it only stops leftover replicas.
        tunnel_key: the private key of its tunnel to other nodes; empty if it has none.
    """
    settings = CacheSettings() if services is None else services.cache
    driver = GuardDriver(
        folder,
        node_id,
        gpus,
        data_dir=data_dir,
        user=None if services is None else services.user,
        project_accounts=services is None or services.project_accounts,
        session=session,
        outputs_bytes=settings.unpacked_bytes,
        kept_bytes=settings.kept_bytes,
        network=None if services is None else services.network,
    )
    secrets = SecretsProvider(session, folder, data_dir)

    @functools.cache
    def programs() -> Programs:
        return Programs(folder, data_dir, settings, session.fetch_artifact, secrets.text)

    providers: list[Provider] = [
        secrets,
        IdentityProvider(session, folder, data_dir),
        NeedsProvider(session, programs),
    ]
    roots = Roots(
        folder,
        (str(data_dir), *(services.private if services else ())),
        settings.images_bytes,
        secrets.text,
    )
    paths = HostPaths(folder, session)
    networks = Networks(session, driver, tunnel_key)
    preparer = Preparer(
        driver,
        folder,
        programs,
        providers,
        roots=roots,
        host_paths=paths,
        networks=networks,
        check_successor=secrets.check_successor,
    )
    driver.kept.store.empty_caches = driver.copies.store.empty_caches = preparer.empty_caches
    return ServiceRunner(
        session,
        driver,
        preparer,
        services.refuse if services else (),
        driver.disk,
        guard_health=driver.health,
        deletions=driver.deletions,
        networks=networks,
        before_task_stop=secrets.write_stop_cause,
    )

"""Builds a daemon's systemd units, for `zlayerd systemd print` and `zlayerd setup`."""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from zlayer_native.model.scalars.addresses import split
from zlayer_native.node.config import Config
from zlayer_native.node.config.load import Resolved
from zlayer_native.node.daemon.settings import is_chosen
from zlayer_native.node.setup.unit_text import Unit
from zlayer_native.replicas.checks.containers import is_kept_by_apparmor
from zlayer_native.replicas.checks.subject import Subject
from zlayer_native.replicas.guard_program import find_guard
from zlayer_native.system.files import presence

#: Keys of the folders that can be configured outside the data folder.
_FOLDERS = ("worker_ca_dir", "identity_dir")
#: Lowest port that needs no privilege.
_FIRST_UNPRIVILEGED_PORT = 1024
#: About 30 years, so that a guard never exits while it waits for its daemon.
_GUARD_IDLE_MS = 10**12

#: An AppArmor profile that restricts nothing. Ubuntu requires one for using user namespaces.
PROFILE = """\
abi <abi/4.0>,
include <tunables/global>

profile {name} flags=(unconfined) {{
  userns,
}}
"""


def program(known: Sequence[str] = ()) -> list[str]:
    """Return the command of this installation by its absolute path; `known` if that is the same."""
    for path in (Path(sys.argv[0]), Path(sys.executable).with_name("zlayerd")):
        if path.name == "zlayerd" and presence.is_file(path):
            is_same = len(known) == 1 and Path(known[0]).resolve() == path.resolve()
            return [*known] if is_same else [str(path.absolute())]
    return [sys.executable, "-m", "zlayer_native.cli"]


def runs_replicas(config: Config) -> bool:
    """Whether services are placed on a daemon with this configuration."""
    return config.services.enabled and not config.cluster.is_worker_tier_server()


def backup_folder(config: Config) -> Path | None:
    """Return the folder of a server's backups, if it has one outside its data folder."""
    folder = None if config.cluster.is_worker_tier_worker() else config.backups.dir
    return None if folder is None or folder.is_relative_to(config.data_dir) else folder


def needs_profile(config: Config, user: str) -> bool:
    """Whether AppArmor would keep this daemon from running images and sandboxes."""
    return user not in ("root", "0") and runs_replicas(config) and is_kept_by_apparmor()


def build_unit(role: str, resolved: Resolved, data_dir: Path, **fields: Any) -> Unit:
    """Return a daemon's unit. `fields` are those of `Unit` that no configuration holds.

    Raises:
        ConfigError: as `Unit`.
    """
    config = resolved.config
    has_replicas = runs_replicas(config)
    separate = [
        getattr(config.cluster, key) for key in _FOLDERS if is_chosen(resolved, "cluster", key)
    ]
    return Unit(
        role=role,
        replica_user=config.services.user if has_replicas else None,
        folders=[data_dir, *separate],
        backup_folder=backup_folder(config),
        stop_secs=config.services.stop_timeout if has_replicas else None,
        has_low_port=_has_low_port(config),
        **fields,
    )


def guard_text(unit: Unit) -> str:
    """Return the unit of the guard of a daemon's replicas.

    Raises:
        ZLayerError: the installation has no guard, or a path can't be used in a unit.
    """
    folder = Subject(role=unit.role, data_dir=str(unit.folders[0])).guard_folder
    words = [find_guard(), "start", "--dir", folder, "--idle-ms", _GUARD_IDLE_MS]
    return unit.guard_text([str(word) for word in words])


def _has_low_port(config: Config) -> bool:
    """Whether the daemon is configured to listen on a port that needs a privilege."""
    cluster = config.cluster
    own_peers = [
        peer for peer in getattr(cluster, "peers", ()) if peer.id == getattr(cluster, "node_id", 0)
    ]
    addresses = [
        config.dns.bind,
        config.http.bind,
        getattr(cluster, "raft_bind", None),
        *(getattr(peer, key, None) for peer in own_peers for key in ("raft_addr", "api_addr")),
    ]
    return any(0 < split(address)[1] < _FIRST_UNPRIVILEGED_PORT for address in addresses if address)

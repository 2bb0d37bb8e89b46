"""Chooses, creates and moves a daemon's data folder.

A server and a worker never share one: at each start, systemd gives everything below a unit's
`StateDirectory=` to that unit's account.
"""

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native.errors import ConfigError
from zlayer_native.identity.authority_files import has_authority
from zlayer_native.node.daemon.settings import is_chosen
from zlayer_native.node.setup.daemon import Daemon, account, installed
from zlayer_native.node.setup.links import delete, ensure_folder, make_public_folder, without_links
from zlayer_native.replicas.workdir import cache_folder
from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import Folder
from zlayer_native.system.files.private_files import sync_dir

SERVER_DIR, WORKER_DIR = Path("/var/lib/zlayerd"), Path("/var/lib/zlayerd-worker")
#: Outside the data folder, so that backups survive its loss or replacement.
BACKUPS_DIR = Path("/var/lib/zlayerd-backups")
#: The subfolder that holds all of a worker's data.
_WORKER_FOLDER = "worker"


def data_dir_of(daemon: Daemon, changes: Mapping[str, Any] | None = None) -> Path:
    """Return the data folder of a daemon that has a unit.

    Raises:
        ConfigError: its configuration is wrong.
    """
    resolved = daemon.resolve(changes)
    if is_chosen(resolved, "data_dir"):
        return Path("/", resolved.config.data_dir)
    with contextlib.suppress(KeyError):
        if (entry := account(daemon.user)).pw_uid:
            return Path(entry.pw_dir, ".local/share/zlayerd")
    return SERVER_DIR


def choose_folders(
    before: Daemon | None, base: Daemon, changes: Mapping[str, Any]
) -> tuple[Path, Path]:
    """Return a daemon's current data folder, and the one that it will use.

    Args:
        before: the daemon as its unit starts it now, if it has a unit.
        base: the daemon with the configuration file that it will use.
        changes: the options of the set-up, by dotted key.

    Raises:
        ConfigError: it would share its folder, or leave a cluster's keys behind.
    """
    role = base.role
    resolved = base.resolve(changes)
    rest = {key: value for key, value in changes.items() if key != "data_dir"}
    requested = resolved.config.data_dir if is_chosen(resolved, "data_dir") else None
    if requested is not None and (not requested.is_absolute() or ".." in requested.parts):
        raise ConfigError(f"data_dir {str(requested)!r}: expected an absolute path without '..'")
    if before or is_chosen(base.resolve(rest), "data_dir"):
        old = data_dir_of(before or base, rest)
    else:  # Root's default, where a daemon that was started by hand has its files.
        old = requested or (
            SERVER_DIR if role == "server" or _has_data(SERVER_DIR, role) else WORKER_DIR
        )
    new = requested or old
    if role == "worker" and "data_dir" not in changes and is_shared(new, "server"):
        new = WORKER_DIR
    if role == "worker" and is_shared(new, "server"):
        raise ConfigError(f"{new} is this machine's server's: give the worker another --data-dir")
    if role == "server" and is_shared(new, "worker"):
        raise ConfigError(
            f"{new} is this machine's worker's, and the two can't share a folder: move the"
            f" worker's files first, with `zlayerd setup worker --data-dir {WORKER_DIR}`"
        )
    if role == "server" and old.resolve() != new.resolve() and _has_data(old, role):
        raise ConfigError(
            f"{old} holds this server's cluster, and {new} would start without it: stop the"
            " server, move the folder there, and try again"
        )
    return (new if old.resolve() == new.resolve() else old), new


def _has_data(folder: Path, role: str) -> bool:
    if role == "worker":
        return presence.exists(folder / _WORKER_FOLDER / "identity")
    return has_authority(folder / "cluster") or presence.exists(folder / "control")


def is_shared(folder: Path, other_role: str) -> bool:
    """Whether this machine's daemon of the other role has files in a folder, or will have."""
    if _has_data(folder, other_role):
        return True
    with contextlib.suppress(ConfigError):  # Such a daemon does not start.
        if other := installed(other_role):
            ours, theirs = folder.resolve(), data_dir_of(other).resolve()
            return ours.is_relative_to(theirs) or theirs.is_relative_to(ours)
    return False


def is_unused(folder: Path) -> bool:
    """Whether a folder is missing or empty, as the root of a new disk is."""
    return not presence.exists(folder) or all(
        path.name == "lost+found" for path in folder.iterdir()
    )


def make_folder(folder: Path, user: str) -> None:
    """Create a folder, or take over an empty one, that only `user` can enter."""
    entry = account(user)
    folder = without_links(folder)
    make_public_folder(folder.parent)
    ensure_folder(folder, 0o700, (entry.pw_uid, entry.pw_gid))


def check_move(old: Path, new: Path) -> None:
    """Check that a worker's files can be renamed into another data folder.

    Raises:
        ConfigError: the files can't be renamed.
    """
    source, target = old / _WORKER_FOLDER, new / _WORKER_FOLDER
    without_links(cache_folder(source / "services"))
    if presence.exists(target):
        raise ConfigError(f"both {source} and {target} hold a worker's files: remove one of them")
    nearest = next(parent for parent in (new, *new.parents) if presence.exists(parent))
    if nearest.stat().st_dev != source.stat().st_dev or new.is_relative_to(source):
        raise ConfigError(
            f"{source} can't be renamed to {target}: stop the worker, move it with `mv`, delete"
            f" {cache_folder(target / 'services')}, and try again"
        )


def move_worker(old: Path, new: Path, user: str) -> None:
    """Move the identity, volumes, images and logs of a stopped worker, with one rename."""
    entry = account(user)
    # Python environments contain their own absolute paths. They are reinstalled on demand.
    delete(cache_folder(old / _WORKER_FOLDER / "services"))
    with Folder(without_links(old / _WORKER_FOLDER)) as files:
        # The server's unit has taken ownership of the files.
        if files.status().st_uid != entry.pw_uid:
            files.give(entry.pw_uid, entry.pw_gid, only_owners_files=True)
    with Folder(without_links(old)) as source, Folder(without_links(new)) as target:
        os.rename(_WORKER_FOLDER, _WORKER_FOLDER, src_dir_fd=source.fd, dst_dir_fd=target.fd)
    sync_dir(new)
    sync_dir(old)

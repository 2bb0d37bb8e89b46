"""The volumes of replicas on this machine: named ones in `work/volumes/`, and paths of the host."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

from zlayer_native._bridge.generated.session import NewReplica
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.assigned import slot_of
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.workdir import give_tree, volumes_folder
from zlayer_native.services.variables import volume_variable


class Mount(NamedTuple):
    """A volume of a replica."""

    variable: str
    #: Its path on this machine.
    source: Path
    #: Where a container sees it; None for the same path.
    at: str | None
    read_only: bool
    is_named: bool


def mounts_of(replica: NewReplica, folder: Path) -> list[Mount]:
    """Return a replica's volumes; `folder` is the guard's."""
    return [
        Mount(
            volume_variable(name),
            Path(one.get("host") or volumes_folder(folder) / slot_of(replica) / name),
            one.get("at"),
            one.get("read_only", False),
            not one.get("host"),
        )
        for name, one in replica["spec"].get("volumes", {}).items()
    ]


def prepare_volumes(replica: NewReplica, folder: Path, ids: Ids | None) -> dict[str, str]:
    """Make a replica's named volumes, give them to its user, and return all volumes' variables.

    Raises:
        Unsupported: a path of the host can't be used.
        OSError: a folder can't be made.
    """
    spec, uid = replica["spec"], os.geteuid() if ids is None else ids.uid
    if spec.get("project") and spec["workdir"] and not spec.get("image"):
        check_links(Path(spec["workdir"]), uid)  # The guard enters it with its own rights.
    mounts = mounts_of(replica, folder)
    for mount in mounts:
        if mount.is_named:
            _make(mount.source, ids)
        elif not mount.source.exists():
            # It is never made: it may be on a disk that is not mounted.
            raise Unsupported(f"the volume's host path {mount.source} is not on this machine")
        elif spec.get("project"):
            check_links(mount.source, uid)
    return {mount.variable: mount.at or str(mount.source) for mount in mounts}


def _make(path: Path, ids: Ids | None) -> None:
    path.parents[2].mkdir(0o700, parents=True, exist_ok=True)
    for shared in (path.parents[1], path.parent):
        shared.mkdir(exist_ok=True)
        shared.chmod(0o711)
    path.mkdir(0o700, exist_ok=True)
    if ids is not None and ids.uid != 0:  # A program that starts as root chooses the owners itself.
        give_tree(path, ids)


def check_links(path: Path, uid: int) -> None:
    """Refuse a link that the project could have made: it may lead out of its allowed paths."""
    for part in (path, *path.parents):
        if part.is_symlink() and part.lstat().st_uid == uid:
            raise Unsupported(f"{part} is a link: name the path that it leads to")

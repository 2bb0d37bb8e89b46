"""The volumes of replicas on this machine: named ones in `work/volumes/`, and paths of the host."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from zlayer_native._bridge.generated.session import NewReplica
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.assigned import slot_of
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.workdir import give_tree, has_mount, volumes_folder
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
        Unsupported: a path of the host can't be used, or a named volume's data is gone.
        OSError: a folder can't be made.
    """
    mounts = mounts_of(replica, folder)
    for mount in mounts:
        if mount.is_named:
            _make_once(mount.source, record_of(mount.source, folder), ids)
        elif not mount.source.exists():
            # It is never made: it may be on a disk that is not mounted.
            raise Unsupported(f"the volume's host path {mount.source} is not on this machine")
    return {mount.variable: mount.at or str(mount.source) for mount in mounts}


def record_of(path: Path, folder: Path) -> Path:
    """Return the file that says that a named volume was made.

    It is outside `work/`, so that it stays when a disk that holds the volumes is not mounted.
    """
    return folder / "volumes-made" / f"{path.parent.name}.{path.name}"


def _make_once(path: Path, record: Path, ids: Ids | None) -> None:
    """Make a new volume, or check an old one: a database takes an empty folder for a new start."""
    before = record.read_text() if record.exists() else None
    now = "disk" if has_mount(path.resolve()) else "folder"
    is_unmounted = (before, now) == ("disk", "folder")
    if before is not None and (not path.is_dir() or (is_unmounted and not any(path.iterdir()))):
        raise Unsupported(
            f"volume {path.name} has lost its {before or now}: mount or restore {path};"
            " to start empty, stop the service and remove the volume"
        )
    _make(path, ids)
    if now != before:
        record.parent.mkdir(0o700, exist_ok=True)
        record.write_text(now)


def _make(path: Path, ids: Ids | None) -> None:
    path.parents[2].mkdir(0o700, parents=True, exist_ok=True)
    for shared in (path.parents[1], path.parent):
        shared.mkdir(exist_ok=True)
        shared.chmod(0o711)
    path.mkdir(0o700, exist_ok=True)
    if ids is not None and ids.uid != 0:  # A program that starts as root chooses the owners itself.
        give_tree(path, ids)

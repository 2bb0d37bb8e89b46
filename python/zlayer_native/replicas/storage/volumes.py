"""The volumes of replicas on this machine: named ones in `work/volumes/`, and paths of the host."""

import functools
import posixpath
import stat
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from zlayer_native.model.generated.session import AssignedVolume, NewReplica
from zlayer_native.model.scalars.kept_paths import covers, image_volume_names
from zlayer_native.model.workload.variables import volume_variable
from zlayer_native.replicas.account import Account, Ids, has_project_account, is_kept_apart
from zlayer_native.replicas.additions import NOTHING, Additions
from zlayer_native.replicas.assigned import volume_slot
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.storage.volume_store import Identity, StoredVolume, scan, slot_folders
from zlayer_native.replicas.workdir import give_tree
from zlayer_native.system.files import presence
lazy from zlayer_native.replicas.storage import image_volumes

#: Folders that a machine empties when it boots, so no `VOLUME` there is meant to last.
_TEMPORARY = ("/tmp", "/run", "/var/run", "/dev", "/proc", "/sys")  # noqa: S108
_IMAGE_VOLUMES_MAX = 64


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
            Path(volume.get("host") or stored_volume(replica, folder, name).path),
            volume.get("at"),
            volume.get("read_only", False),
            not volume.get("host"),
        )
        for name, volume in replica["spec"].get("volumes", {}).items()
    ]


def prepare_volumes(
    replica: NewReplica, folder: Path, ids: Ids | None, additions: Additions = NOTHING
) -> dict[str, str]:
    """Create a replica's named volumes, give them to its user, and return all volumes' variables.

    `additions` holds its image, and the copies that were filled from the image beforehand.

    Raises:
        Unsupported: a path of the host can't be used.
        CannotStart: a named volume's data is not on this machine, or has only just been created.
        OSError: a folder can't be made.
    """
    mounts = mounts_of(replica, folder)
    for mount in mounts:
        if mount.is_named:
            continue
        if not presence.exists(mount.source):
            # Never create it: it may be on a disk that is not mounted.
            raise Unsupported(f"the volume's host path {mount.source} is not on this machine")
    _claim_named(replica, folder, additions.account or Account({}, ids), additions.first_data)
    return {mount.variable: mount.at or str(mount.source) for mount in mounts}


def with_image_volumes(replica: NewReplica, account: Account | None) -> NewReplica:
    """Give a service's replica a named volume for each `VOLUME` of its image that none covers.

    Raises:
        Unsupported: there are too many.
    """
    spec, root = replica["spec"], account and account.root
    if not root or replica.get("lane") is not None:
        return replica
    declared = spec.get("volumes", {})
    covering = [*_TEMPORARY, *spec.get("disposable", ()), *spec.get("mounts", ())]
    covering += filter(None, (volume.get("at") for volume in declared.values()))
    covering += spec.get("files_at", {}).values()
    paths = {posixpath.normpath(f"/{path.lstrip('/')}") for path in root.image.get("Volumes") or ()}
    names = image_volume_names(path for path in paths - {"/"} if not covers(covering, path))
    if len(names) > _IMAGE_VOLUMES_MAX:
        reason = f"its image has more than {_IMAGE_VOLUMES_MAX} VOLUME paths"
        raise Unsupported(f"{reason}: cover them with `volumes` or `disposable`")
    added: Any = {name: {"at": path, "seed": True} for name, path in names.items()}
    return {**replica, "spec": {**spec, "volumes": declared | added}} if added else replica


def has_own_data(replica: NewReplica, folder: Path) -> bool:
    """Whether any volume of a replica's slot exists on this machine."""
    declared = replica["spec"].get("volumes", {}).items()
    own = (name for name, volume in declared if not (volume.get("host") or volume.get("shared")))
    return any(presence.lexists(stored_volume(replica, folder, name).path) for name in own)


def to_seed(replica: NewReplica, folder: Path) -> Iterator[tuple[str, StoredVolume]]:
    """Yield the volumes with `seed` that don't exist yet, or are shared and empty, by name."""
    for name, declared in replica["spec"].get("volumes", {}).items():
        assigned = replica.get("volumes", {}).get(name)
        if declared.get("seed"):
            volume = stored_volume(replica, folder, name)
            is_new = not ((assigned and assigned["made"]) or presence.lexists(volume.path))
            if is_new or (declared.get("shared") and volume.accepts_first_files()):
                yield name, volume


def fill_from_image(
    replica: NewReplica, account: Account, name: str, volume: StoredVolume, copy: Path
) -> None:
    """Write a volume's initial data to `copy`. In a project, its account owns everything."""
    spec = replica["spec"]
    if account.root is not None:
        owner = account.ids if has_project_account(spec) else None
        image_volumes.fill(volume, copy, spec["volumes"][name], account.root, owner)


def stored_volume(replica: NewReplica, folder: Path, name: str) -> StoredVolume:
    """Return the location of one of a replica's named volumes."""
    service, slot = volume_slot(replica, name)
    return StoredVolume(folder, f"{service}.{slot}.{name}")


def _from_image(
    replica: NewReplica, account: Account, name: str, volume: StoredVolume, copy: Path | None
) -> Path | None:
    """Return the copy that becomes a new volume; None if the volume's folder exists already."""
    if presence.lexists(volume.path):
        if replica["spec"]["volumes"][name].get("seed"):
            raise _volume_error(
                volume, "has seed, which fills no folder that exists: remove the key, or"
            )
        return None
    if copy is None or not presence.is_dir(copy):
        copy = volume.new_copy()
        fill_from_image(replica, account, name, volume, copy)
    return copy


def _claim_named(
    replica: NewReplica, folder: Path, account: Account, first_data: Mapping[str, Path]
) -> None:
    """Check that each named volume holds the slot's data, and create those that never existed."""
    is_new = False
    ids = account.ids
    # A program may open its volume's own mode, as `cp -a` does, so the parent keeps others out.
    group = ids.gid if ids and is_kept_apart(replica["spec"], ids) else None
    image = account.root if account.root and account.root.layers else None
    for name, declared in replica["spec"].get("volumes", {}).items():
        if not declared.get("host"):
            volume = stored_volume(replica, folder, name)
            assigned = replica.get("volumes", {}).get(name)
            if (is_shared := declared.get("shared", False)) and assigned is None:
                # In mode `static`, a node may learn of the replica before it learns of the shared
                # volume.
                raise CannotStart(f"waiting for the record of volume {name}", is_early=True)
            if assigned and not assigned["made"] and replica["spec"].get("kind") == "per_node":
                _check_no_former_slot(replica, folder, volume)
            fill = functools.partial(
                _from_image, replica, account, name, volume, first_data.get(name)
            )
            with volume.changing:
                _claim(volume, assigned, fill if image else None)
                if image:
                    # A moved volume keeps the mode from its image, and may arrive in a slot folder
                    # that others can enter.
                    if not is_shared and volume.path.stat().st_mode & 0o077:
                        volume.close_parent()
                    volume.note_image(is_shared=is_shared)
                    if is_shared and name in first_data:
                        volume.add_first_files(first_data[name])
                elif not is_shared:
                    volume.open_parent(group)
                elif ids is not None and ids.uid != 0:
                    _check_may_take(replica, volume, ids)
                    volume.open_parent(group)  # This also closes the volume to the users of images.
            is_new |= assigned is not None and not assigned["made"]
            # A program that starts as root chooses the owners itself.
            if ids is not None and image is not None:
                if not is_shared or _may_take_shared(replica, declared, volume):
                    image_volumes.give(volume, declared, image, ids)
            elif ids is not None and ids.uid != 0:
                give_tree(volume.path, ids)
    if is_new:
        # Wait for the cluster to record the new volume. Until then, a lost disk would look like one
        # that never had the volume.
        raise CannotStart("waiting for the cluster to record its new volume", is_early=True)


def _may_take_shared(
    replica: NewReplica, declared: Mapping[str, Any], volume: StoredVolume
) -> bool:
    """Return whether an image's user may be given a shared volume: never another user's."""
    if has_project_account(replica["spec"]):
        return True  # All replicas that use it have this account.
    status = volume.path.stat()
    return status.st_uid == 0 and not (declared.get("read_only") and status.st_mode & stat.S_IROTH)


def _check_may_take(replica: NewReplica, volume: StoredVolume, ids: Ids) -> None:
    """Refuse to give the node's default user a volume that a replica in an image has used.

    The leader checks a declared `user` against the others, but doesn't know the node's choice.
    """
    spec = replica["spec"]
    if volume.is_in_image() and not spec["user"] and volume.path.stat().st_uid != ids.uid:
        alternative = "give the project a --user" if spec.get("project") else "`user`"
        raise CannotStart(
            f"an image has used volume {volume.path.name}, and this replica's account would"
            f" take it from that image: set `image`, or {alternative}"
        )


def _check_no_former_slot(replica: NewReplica, folder: Path, volume: StoredVolume) -> None:
    """Wait if this machine has the volume's data under an earlier slot.

    A machine that enrols again gets a new slot, possibly before it has reported its disk.
    """
    slots = [slot for slot in slot_folders(folder) if slot.stem == replica["service"]]
    for copy in scan(folder, slots):
        is_same = (copy["service"], copy["name"]) == (replica["service"], volume.path.name)
        if is_same and copy["slot"] != replica["slot"] and volume.identity() is None:
            reason = f"has data from when this machine was node {copy['slot']}, so it does not make"
            raise _volume_error(volume, reason)


def _claim(
    volume: StoredVolume,
    assigned: AssignedVolume | None,
    fill: Callable[[], Path | None] | None = None,
) -> None:
    """Check that a volume holds the assigned data, or create it if it never existed.

    Lost data is never replaced by an empty folder, which a database would take for a fresh start.
    """
    number, failed_moves = (assigned["id"], assigned["failed_moves"]) if assigned else (0, 0)
    volume.activate(number)
    identity = volume.identity()
    if identity is None:
        # Without a record in the assignment, use this machine's own.
        was_made = assigned["made"] if assigned else volume.loss()
        if was_made:
            raise _volume_error(
                volume, f"has lost its {volume.loss() or 'folder'}: mount or restore"
            )
        volume.make(number or None, fill() if fill else None)
    elif number not in (0, identity.id):
        raise _volume_error(volume, "is not the data that is in")
    elif identity.is_stale(failed_moves):
        raise _volume_error(volume, "was moved to another node, which has superseded")
    else:
        if identity.superseded_at is not None:
            volume.mark(Identity(identity.id))
        volume.make_parents()
        volume.note_use()


def _volume_error(volume: StoredVolume, reason: str) -> CannotStart:
    return CannotStart(
        f"volume {volume.path.name} {reason} {volume.path}", is_early=True, cause="node"
    )

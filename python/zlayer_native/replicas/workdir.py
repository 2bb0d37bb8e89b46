"""The folders of replicas without a `workdir`: one for each slot, below the guard's folder."""

import contextlib
import itertools
import os
import stat
from collections.abc import Iterable, Iterator
from pathlib import Path

from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.deferred_deletions import delete_or_defer
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead
from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import Folder
from zlayer_native.system.files.mount_points import mounts_within
from zlayer_native.system.log import get_logger

_WORK = "work"
_HOMES = "homes"
#: Lets others pass through a folder, but not list it.
_PASS = stat.S_IXGRP | stat.S_IXOTH

_log = get_logger(__name__)


def work_folder(folder: Path) -> Path:
    """Return the parent of the slots' folders."""
    return folder / _WORK


def cache_folder(folder: Path) -> Path:
    """Return the folder of artifacts and environments.

    Unlike a slot's name, its name has no dot.
    """
    return folder / _WORK / "cache"


def volumes_folder(folder: Path) -> Path:
    """Return the folder of named volumes, each in `SERVICE.SLOT/NAME`."""
    return folder.absolute() / _WORK / "volumes"


def private_link(folder: Path, kind: str) -> Path:
    """Return the link to the replicas' private files of one kind, such as `files`."""
    return folder / _WORK / kind


def container_folder(folder: Path, replica: str) -> Path:
    """Return the folder that a replica's container has while it runs. The guard deletes it."""
    return folder.absolute() / "containers" / replica


def images_folder(folder: Path) -> Path:
    """Return the folder of the container images."""
    return folder / "images"


def make_workdir(folder: Path, slot: str, ids: Ids | None) -> Path:
    """Create a slot's folder, which is kept for the next replica, and give it to this user."""
    path = folder / _WORK / slot
    for level in (folder, path.parent, path):
        level.mkdir(mode=0o700, parents=True, exist_ok=True)
    # A replica may have mounted other data over its folder.
    if ids is not None and Path(without_own_links(path)) not in mounts_within(
        path.parent.resolve()
    ):
        give_tree(path, ids)
    return path


def make_home(folder: Path, uid: int) -> Path:
    """Create the home folder of a project's account, which all its replicas on this node share."""
    homes = folder.absolute() / _WORK / _HOMES
    home = homes / str(uid)
    for level in (folder, homes.parent, homes, home):
        level.mkdir(mode=0o700, parents=True, exist_ok=True)
    homes.chmod(0o700 | _PASS)
    give_tree(home, Ids(uid, uid, []))
    return home


def make_task_folder(folder: Path, name: int | str) -> str:
    """Create a folder in which tasks start, unless it exists; return its real path."""
    parent = folder / _WORK / "tasks"
    parent.mkdir(exist_ok=True)
    parent.chmod(0o711)
    (parent / str(name)).mkdir(0o700, exist_ok=True)
    return os.path.realpath(parent / str(name))


def give_tree(path: Path, ids: Ids | None) -> None:
    """Give a folder tree to a user, unless the user owns it already. Mounts in it are skipped."""
    if ids is not None and path.stat().st_uid != ids.uid:
        with Folder.own(path) as folder:
            folder.give(ids.uid, ids.gid)


def without_own_links(path: str | Path) -> str:
    """Resolve the links in a path's parents, which only this worker can change.

    The last component is not resolved, since a replica may have replaced it.
    """
    return str(Path(os.path.realpath(Path(path).parent), Path(path).name))


def remove_empty_workdir(folder: Path, slot: str) -> None:
    """Remove a slot's own folder unless something is in it."""
    with contextlib.suppress(OSError):
        (folder / _WORK / slot).rmdir()


def is_empty(folder: Path, slot: str) -> bool:
    """Return whether a slot's folder is missing or empty."""
    try:
        with os.scandir(folder / _WORK / slot) as entries:
            return next(entries, None) is None
    except OSError as error:
        return isinstance(error, FileNotFoundError)


def slot_around(folder: Path, path: str) -> str | None:
    """Return the slot whose folder contains a path, if any."""
    work, resolved = (folder / _WORK).resolve(), Path(os.path.realpath(path))
    return resolved.relative_to(work).parts[0] if work in resolved.parents else None


def remove_workdir(folder: Path, name: str) -> None:
    """Delete a folder below `work/` that nothing will use again. The log says if it stays."""
    path = (folder / _WORK).resolve() / name
    try:
        delete_or_defer(folder, path)
    except OSError as error:
        _log.warning("a job's folder can't be deleted", folder=str(path), why=str(error))


async def remove_in(bulkhead: Bulkhead, folder: Path, name: str) -> None:
    """Call `remove_workdir` off the event loop."""
    await bulkhead.call("deleting a folder", remove_workdir, folder, name, secs=BULK_SECS)


def has_mount(path: Path) -> bool:
    """Whether something is mounted at or below a path. Only its parents' links are followed."""
    return bool(mounts_within(without_own_links(path)))


def closed_folder(data_dir: Path) -> Path | None:
    """Return the outermost folder above the data folder that other accounts can't pass through."""
    above = {*data_dir.absolute().parents, *data_dir.resolve().parents}
    for path in sorted(filter(presence.is_dir, above)):
        if not path.stat().st_mode & stat.S_IXOTH:
            return path
    return None


def let_users_through(folder: Path, data_dir: Path, *, always: bool = False) -> Path | None:
    """Let the replicas of other users reach their folders by the absolute path.

    Without `always`, this does nothing unless such a replica has a folder.

    Folders up to `data_dir` are made traversable, unless that would expose something else in them.
    Folders above it are never changed. A folder that stays closed is logged and returned.
    """
    work = folder / _WORK
    if not presence.is_dir(work):
        return None
    # A replica with a `workdir` of its own has no slot folder, so also look at the owners of uv's
    # caches, of volumes and of homes.
    patterns = ("*", "cache/uv/*", "volumes/*/*", f"{_HOMES}/*")
    owned = itertools.chain.from_iterable(map(work.glob, patterns))
    if not always and all(status.st_uid == os.geteuid() for status in _statuses(owned)):
        return None
    inner = None
    for path in (work, *work.parents):
        mode = stat.S_IMODE(path.stat().st_mode)
        if not mode & stat.S_IXOTH:
            if not path.is_relative_to(data_dir) or (inner and _has_open_entry(path, but=inner)):
                _log.warning(
                    "replicas of other users can't reach their folders by the absolute path:"
                    " run `chmod a+x` on this folder, or give their services a workdir",
                    folder=str(path),
                )
                return path
            path.chmod(mode | _PASS)
        inner = path
    return None


def _has_open_entry(folder: Path, *, but: Path) -> bool:
    others = stat.S_IRWXG | stat.S_IRWXO
    return any(status.st_mode & others for status in _statuses({*folder.iterdir()} - {but}))


def _statuses(paths: Iterable[Path]) -> Iterator[os.stat_result]:
    """Yield the status of each path that still exists."""
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            yield path.lstat()

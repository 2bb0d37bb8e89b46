"""Folders that are no longer needed, but contain a mount: reported, and deleted after the unmount.

`deferred/` in the guard's folder has a link to each, so they outlast this process. The guard adds
links too. Only a path that nothing will use again may be recorded there.
"""

import asyncio
import contextlib
import os
from collections.abc import Callable, Collection
from pathlib import Path
lazy import hashlib

from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead
from zlayer_native.replicas.isolation.faults import printable
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import delete_tree
from zlayer_native.system.files.folders import MountInside
from zlayer_native.system.files.mount_points import mounts_within
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted
lazy from zlayer_native.model.generated.session import DeferredDeletion

_RECORDS = "deferred"
#: Seconds between two checks for unmounts.
_RETRY_SECS = 5.0

_log = get_logger(__name__)


def delete_or_defer(guard_folder: Path, path: Path) -> None:
    """Delete a folder now, or after the unmount if it contains a mount. Blocks.

    Raises:
        OSError: it can be neither deleted nor recorded.
    """
    try:
        delete_tree(path)
    except MountInside:
        defer(guard_folder, path)


def defer(guard_folder: Path, path: Path) -> None:
    """Record a folder, to be deleted once nothing is mounted in it."""
    (records := guard_folder / _RECORDS).mkdir(0o700, exist_ok=True)
    name = hashlib.blake2b(bytes(path), digest_size=8).hexdigest()
    with contextlib.suppress(FileExistsError):
        (records / name).symlink_to(path.absolute())


class DeferredDeletions:
    """Retries the recorded deletions, and lists the folders that still wait.

    Args:
        guard_folder: has the records.
        unrecorded: further folders to list. They may be used again, so their owner deletes them.

    Attributes:
        waiting: the folders that contain mounts, the oldest first.
    """

    def __init__(self, guard_folder: Path, unrecorded: Collection[Path] = ()) -> None:
        self._records, self._unrecorded = guard_folder / _RECORDS, unrecorded
        self.waiting: list[DeferredDeletion] = []

    @restarted("deleting folders after an unmount")
    async def watch(self, on_change: Callable[[], None]) -> None:
        """Retry until cancelled. `on_change` is called when `waiting` has changed."""
        while True:
            await asyncio.sleep(_RETRY_SECS)
            if not (self.waiting or self._unrecorded or any(self._records.glob("*"))):
                continue
            mounts = await Bulkhead("").call(
                "deleting unmounted folders", self._retry, [*self._unrecorded], secs=BULK_SECS
            )
            blocked = {printable(str(path)): printable(str(mounts[path])) for path in mounts}
            waiting = [old for old in self.waiting if blocked.pop(old["folder"], None)]
            for folder, mount in blocked.items():
                _log.warning(
                    "a folder will be deleted after an unmount", folder=folder, mount=mount
                )
                waiting.append({"folder": folder, "mount": mount})
            if waiting != self.waiting:
                self.waiting = waiting
                on_change()

    def _retry(self, unrecorded: list[Path]) -> dict[Path, Path]:
        """Delete the recorded folders that have no mount; return a mount in each of the others."""
        mounts = {
            around: mount for mount in mounts_within("/") for around in (mount, *mount.parents)
        }
        blocked = {path: mounts[path] for path in unrecorded if path in mounts}
        for record in sorted(self._records.glob("*"), key=lambda link: link.lstat().st_mtime):
            target = record.readlink() if presence.is_symlink(record) else record
            path = Path(os.path.realpath(target.parent), target.name)
            if mount := mounts.get(path) or _delete(path):
                blocked[path] = mount
            else:
                record.unlink(missing_ok=True)
        return blocked


def _delete(path: Path) -> Path | None:
    """Delete a folder; return the mount that prevents that, if there is one."""
    try:
        delete_tree(path)
    except MountInside as error:
        return Path(error.filename)
    except OSError as error:
        _log.warning("an unmounted folder can't be deleted", folder=str(path), why=str(error))
    return None

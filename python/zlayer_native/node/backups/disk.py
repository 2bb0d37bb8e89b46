"""Checks that the disk of the backups is mounted. A mount point also exists while it is not."""

import contextlib
import json
import shlex
from pathlib import Path

from zlayer_native.errors import IdentityError, ZLayerError
from zlayer_native.system.files.private_files import write_private
from zlayer_native.system.files.state_files import read_state
from zlayer_native.system.machine.fstab import missing_mount, mounted_above


class BackupDisk:
    """The mounts that hold `folder`. All calls block.

    The file `record` lists those of the last backup, because a disk that was mounted by hand is
    in no table.
    """

    def __init__(self, folder: Path, record: Path) -> None:
        self._folder, self._record = folder, record

    def check(self) -> None:
        """Raise `ZLayerError` if the folder's disk is not mounted."""
        if point := missing_mount(self._folder):
            mount = shlex.join(["mount", str(point)])
            raise ZLayerError(f"{self._folder} is on {point}, which is not mounted (run `{mount}`)")
        if lost := set(map(Path, self._recorded())) - mounted_above(self._folder):
            raise ZLayerError(
                f"{self._folder} was on {max(lost)}, which is not mounted (mount it, or delete"
                f" {self._record} if that disk is no longer used)"
            )

    def remember(self) -> None:
        """Record the present mounts, after a backup has been written to them."""
        points = sorted(map(str, mounted_above(self._folder)))
        if points != self._recorded():
            with contextlib.suppress(IdentityError):  # The next backup tries again.
                write_private(self._record, json.dumps({str(self._folder): points}).encode())

    def _recorded(self) -> list[str]:
        by_folder: dict[str, list[str]] = read_state(self._record, dict[str, list[str]]) or {}
        return by_folder.get(str(self._folder), [])

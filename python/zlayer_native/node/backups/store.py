"""One server's backups in a directory, which other servers and people may share.

    20270103T120000Z-CLUSTER-server-1/cluster.zlb         the control state
                                      artifacts/SHA256    hard links to the previous backup's copies
    .CLUSTER-server-1.partial/                            the backup that is being written

A backup gets its name by one rename, after it has been verified. Everything here blocks, and raises
`OSError` or `ZLayerError`.
"""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from zlayer_native._bridge.backup import inspect_backup
from zlayer_native.errors import ConfigError
from zlayer_native.model.saved_artifacts import ARTIFACT_NAMES, verify_artifact
from zlayer_native.model.text import text
from zlayer_native.system.files.deletion import delete_tree, try_delete_tree
from zlayer_native.system.files.new_file import create_private
from zlayer_native.system.files.private_files import sync_dir

_STATE = "cluster.zlb"
_ARTIFACTS = "artifacts"
_TIME_FORMAT = "%Y%m%dT%H%M%SZ"
#: A backup leaves this much free, or a tenth of a small disk. That is twice the space at which a
#: server's disk counts as full.
_RESERVE_BYTES = 512 << 20


class Backup(NamedTuple):
    """A complete backup."""

    #: Unix time in seconds.
    made_at: float
    path: Path


class BackupStore:
    """The backups of one server of one cluster. No other file in `folder` is ever changed."""

    def __init__(self, folder: Path, cluster_id: str, server_id: int) -> None:
        self.folder = folder
        self._owner = f"{cluster_id}-server-{server_id}"
        self._partial = folder / f".{self._owner}.partial"

    def backups(self, now: float) -> list[Backup]:
        """Return the backups, oldest first. Those dated after `now` predate a step of the clock."""
        backups = []
        for path in self.folder.iterdir():
            stamp, _, owner = path.name.partition("-")
            if owner == self._owner and not path.is_symlink() and (path / _STATE).is_file():
                with contextlib.suppress(ValueError):
                    made_at = datetime.strptime(stamp, _TIME_FORMAT).replace(tzinfo=UTC)
                    backups.append(Backup(made_at.timestamp(), path))
        return sorted(backups, key=lambda backup: (backup.made_at <= now, backup.made_at))

    def prepare(self) -> None:
        """Create the directory, clean up after a crash, and check that a backup can be written."""
        # The parents are not created, because they may be on a disk that is not mounted.
        self.folder.mkdir(0o700, exist_ok=True)
        delete_tree(self._partial)
        self._partial.mkdir(0o700)
        self._partial.rmdir()
        check_room(self.folder)

    def add(self, state: Path, artifacts: Mapping[str, Path], now: float) -> Backup:
        """Copy a saved state and its artifacts, given by SHA-256, and verify the copies."""
        earlier = self.backups(now)
        path = self.folder / f"{datetime.fromtimestamp(now, UTC):{_TIME_FORMAT}}-{self._owner}"
        self._partial.mkdir(0o700)
        try:
            self._copy(state, self._partial / _STATE)
            inspect_backup(self._partial / _STATE)
            (self._partial / _ARTIFACTS).mkdir(0o700)
            for sha256, source in artifacts.items():
                copy = self._partial / _ARTIFACTS / sha256
                if not (earlier and _link_if_intact(earlier[-1].path / _ARTIFACTS / sha256, copy)):
                    verify_artifact(source)  # So that an error names the file that is damaged.
                    self._copy(source, copy)
                    verify_artifact(copy)
            sync_dir(self._partial / _ARTIFACTS)
            sync_dir(self._partial)
            self._partial.rename(path)
        except BaseException:
            try_delete_tree(self._partial)
            raise
        sync_dir(self.folder)
        return Backup(now, path)

    def rotate(self, keep: int, newest: Backup) -> None:
        """Delete all but `keep` backups. Files that somebody has added to a backup stay."""
        for _, path in self.backups(newest.made_at)[:-keep]:
            artifacts = path / _ARTIFACTS
            for file in () if artifacts.is_symlink() else artifacts.glob(ARTIFACT_NAMES):
                file.unlink()
            (path / _STATE).unlink()  # Last, so that the next rotation finishes an interrupted one.
            with contextlib.suppress(OSError):
                artifacts.rmdir()
                path.rmdir()

    def _copy(self, source: Path, target: Path) -> None:
        check_room(self.folder, source.stat().st_size)
        with source.open("rb") as content, os.fdopen(create_private(target), "wb") as copy:
            shutil.copyfileobj(content, copy)
            copy.flush()
            os.fsync(copy.fileno())


def check_room(folder: Path, size: int = 0) -> None:
    """Raise `OSError` unless the folder's disk keeps its reserve after `size` more bytes."""
    disk = shutil.disk_usage(folder)
    needed = size + min(_RESERVE_BYTES, disk.total // 10)
    if disk.free < needed:
        amounts = f"{text.size(disk.free)} of free space, and a backup needs {text.size(needed)}"
        raise OSError(errno.ENOSPC, f"the disk is too full: it has {amounts}", str(folder))


def _link_if_intact(artifact: Path, link: Path) -> bool:
    """Share an earlier backup's copy, unless it is missing, is damaged or can't be linked."""
    try:
        verify_artifact(artifact)
        link.hardlink_to(artifact)
    except (ConfigError, OSError):
        return False
    return True

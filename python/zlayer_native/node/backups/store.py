"""One server's backups in a directory, which other servers and people may share.

    20270103T120000Z-CLUSTER-server-1/cluster.zlb         the control state
                                      artifacts/SHA256    hard links to the previous backup's copies
    20270104T000000Z-CLUSTER-server-1.incomplete/         a backup that lacks some artifacts
    .CLUSTER-server-1.partial/                            the backup that is being written

A backup gets its name by one rename, after it has been verified. Everything here blocks, and raises
`OSError` or `ZLayerError`.
"""

import contextlib
import errno
import os
import shutil
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from zlayer_native._bridge.backup import inspect_backup
from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.model.saved_artifacts import ARTIFACT_NAMES, verify_artifact
from zlayer_native.model.text import text
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import delete_tree, try_delete_tree
from zlayer_native.system.files.mount_points import mounts_within
from zlayer_native.system.files.new_file import create_private
from zlayer_native.system.files.private_files import sync_dir

_STATE = "cluster.zlb"
_ARTIFACTS = "artifacts"
_INCOMPLETE = ".incomplete"
_TIME_FORMAT = "%Y%m%dT%H%M%SZ"
#: A backup leaves this much free, or a tenth of a small disk. That is twice the space at which a
#: server's disk counts as full.
_RESERVE_BYTES = 512 << 20


class Backup(NamedTuple):
    """A verified backup."""

    #: Unix time in seconds.
    made_at: float
    path: Path

    @property
    def state(self) -> Path:
        """The file with the control state."""
        return self.path / _STATE

    @property
    def is_complete(self) -> bool:
        """Whether the backup has every artifact that its state uses."""
        return self.path.suffix != _INCOMPLETE

    def lost_artifacts(self, artifacts: Mapping[str, Path | None]) -> list[str]:
        """Return the hashes that are not in this backup, and have no intact source either."""
        return [
            sha256
            for sha256, source in artifacts.items()
            if not (
                presence.exists(self.path / _ARTIFACTS / sha256) or (source and _is_intact(source))
            )
        ]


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
            stamp, _, owner = path.name.removesuffix(_INCOMPLETE).partition("-")
            # A folder that this account can't enter was put there by somebody else.
            with contextlib.suppress(ValueError, PermissionError):
                if (
                    owner == self._owner
                    and not presence.is_symlink(path)
                    and presence.is_file(path / _STATE)
                ):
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

    def add(self, state: Path, artifacts: Mapping[str, Path | None], now: float) -> Backup:
        """Copy a saved state and its artifacts, given by SHA-256, and verify the copies.

        An artifact is left out if it has no intact source, and no earlier backup has a copy.
        """
        earlier = [backup.path / _ARTIFACTS for backup in reversed(self.backups(now))]
        name = f"{datetime.fromtimestamp(now, UTC):{_TIME_FORMAT}}-{self._owner}"
        self._partial.mkdir(0o700)
        try:
            self._copy(state, self._partial / _STATE)
            inspect_backup(self._partial / _STATE)
            (self._partial / _ARTIFACTS).mkdir(0o700)
            saved = [self._save(sha256, source, earlier) for sha256, source in artifacts.items()]
            path = self.folder / (name if all(saved) else name + _INCOMPLETE)
            sync_dir(self._partial / _ARTIFACTS)
            sync_dir(self._partial)
            self._partial.rename(path)
        except BaseException:
            try_delete_tree(self._partial)
            raise
        sync_dir(self.folder)
        return Backup(now, path)

    def rotate(self, keep: int, newest: Backup) -> None:
        """Delete all but the newest `keep` backups and the newest complete one."""
        backups = self.backups(newest.made_at)
        last_complete = next((backup for backup in reversed(backups) if backup.is_complete), None)
        failures = []
        for backup in backups[:-keep]:
            if backup != last_complete:
                try:
                    _delete(backup)
                except OSError as error:
                    failures.append(f"{backup.path} can't be deleted: {error.strerror}")
        if failures:
            raise ZLayerError(f"the old backup {failures[0]}")

    def _save(self, sha256: str, source: Path | None, earlier: Sequence[Path]) -> bool:
        """Put an artifact into the new backup; return False if there is no intact copy of it."""
        copy = self._partial / _ARTIFACTS / sha256
        if shared := next(filter(_is_intact, (folder / sha256 for folder in earlier)), None):
            with contextlib.suppress(OSError):  # Not every file system has hard links.
                copy.hardlink_to(shared)
                return True
        original = source if source and _is_intact(source) else shared
        if original is None:
            return False
        self._copy(original, copy)
        verify_artifact(copy)
        return True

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


def _delete(backup: Backup) -> None:
    """Delete a backup's own files. Files that somebody has added to its folder stay."""
    if mounts := mounts_within(backup.path.resolve()):
        raise OSError(errno.EBUSY, f"unmount {mounts[0]} first")
    artifacts = backup.path / _ARTIFACTS
    if not presence.is_symlink(artifacts):
        for file in presence.matching(artifacts, ARTIFACT_NAMES):
            file.unlink()
    backup.state.unlink()  # Last, so that the next rotation finishes an interrupted one.
    with contextlib.suppress(OSError):
        artifacts.rmdir()
        backup.path.rmdir()


def _is_intact(artifact: Path) -> bool:
    try:
        verify_artifact(artifact)
    except ConfigError:
        return False
    return True

"""Backup files of the control state, without a running server."""

import json
from pathlib import Path
from typing import cast

from zlayer_native import _native
from zlayer_native.model.generated.admin import (
    BackupHeader,
    BackupTrust,
    BackupWork,
    SecretRecord,
)


def inspect_backup(path: Path) -> BackupHeader:
    """Read and check a whole backup; return its header.

    Raises:
        CoreError: the file is unreadable, damaged or not a backup; the message names it.
    """
    return cast("BackupHeader", json.loads(_native.inspect_backup(str(path))))


def read_header(path: Path) -> BackupHeader:
    """Return the header of a backup of any version, after checking only its checksum.

    Raises:
        CoreError: as `inspect_backup`.
    """
    return cast("BackupHeader", json.loads(_native.backup_header(str(path))))


def restore_backup(
    path: Path,
    control_dir: Path,
    cluster_id: str,
    node_id: int,
    secrets: list[SecretRecord] | None = None,
) -> None:
    """Create the control directory of a new cluster's first server from a backup.

    Args:
        path: the backup file.
        control_dir: the directory to create; must be empty or absent.
        cluster_id: id of the new cluster.
        node_id: id of its first server, 1..999.
        secrets: the backup's secrets under the new cluster's key; None keeps them as they are.

    Raises:
        CoreError: the backup or the directory can't be used; nothing is left behind.
    """
    resealed = None if secrets is None else json.dumps(secrets).encode()
    _native.restore_backup(str(path), str(control_dir), cluster_id, node_id, resealed)


def read_secrets(path: Path) -> list[SecretRecord]:
    """Return the encrypted secrets of a backup.

    Raises:
        CoreError: as `inspect_backup`.
    """
    return cast("list[SecretRecord]", json.loads(_native.backup_secrets(str(path))))


def read_trust(path: Path) -> BackupTrust:
    """Return the servers and the CAs of the cluster that a backup was saved from.

    Raises:
        CoreError: as `inspect_backup`.
    """
    return cast("BackupTrust", json.loads(_native.backup_trust(str(path))))


def read_work(path: Path) -> BackupWork:
    """Return what the services and jobs of a backup need, and what a restore may repeat.

    Raises:
        CoreError: as `inspect_backup`.
    """
    return cast("BackupWork", json.loads(_native.backup_work(str(path))))


def resume_backup(path: Path, control_dir: Path, node_id: int) -> None:
    """Create the control directory with which one server continues the cluster of a backup.

    Args:
        path: the backup file.
        control_dir: the directory to create; must be empty or absent.
        node_id: id of the server, which must have been a member.

    Raises:
        CoreError: as `restore_backup`.
    """
    _native.resume_backup(str(path), str(control_dir), node_id)

"""Checks a backup that was just downloaded, and says what it does not hold."""

from pathlib import Path

from zlayer_native.cli import output
from zlayer_native.cli.verbs.raft.restored_work import volumes_of
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError, CoreError
from zlayer_native.model import backup_frame, optional_core
lazy from zlayer_native.model.generated.admin import BackupHeader, BackupWork


def verify_backup(file: Path, api: Api) -> BackupHeader:
    """Verify a backup and return its header.

    If a newer server wrote the backup, only its checksum is verified.

    Raises:
        CoreError: the file is damaged, or is no backup.
    """
    if (backup := optional_core.bridge("backup")) is None:
        frame_header = backup_frame.read_header(file)
        _note_volumes(_current_volume_names(api))
        return frame_header
    try:
        header: BackupHeader = backup.inspect_backup(file)
    except CoreError as error:
        newer_header: BackupHeader = backup.read_header(file)
        output.note(
            f"the backup has arrived whole, but this command line can't read its contents: {error}."
            " If the servers are newer, verify and restore it with their version"
        )
        return newer_header
    work: BackupWork = backup.read_work(file)
    _note_volumes(work["volumes"])
    return header


def _current_volume_names(api: Api) -> list[str]:
    try:
        return [item["name"] for item in api.everywhere().volumes_index()["items"]]
    except ApiError as error:
        output.note(f"the backup contains no data of volumes, which could not be listed: {error}")
        return []


def _note_volumes(volumes: list[str]) -> None:
    if volumes:
        output.note(
            f"the backup does not contain the data of {volumes_of(volumes)}. Save each with"
            " `zlayerd volume export NAME --stop --project PROJECT`"
        )

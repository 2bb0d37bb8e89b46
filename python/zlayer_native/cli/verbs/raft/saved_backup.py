"""Checks a backup that was just downloaded, and says what it does not hold."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from zlayer_native.cli import output
from zlayer_native.cli.verbs.raft.restored_work import volumes_of
from zlayer_native.errors import CoreError

if TYPE_CHECKING:
    from zlayer_native.model.generated.admin import BackupHeader


def checked(file: Path) -> BackupHeader:
    """Return the backup's header. One of a newer server is kept if it has arrived whole.

    Raises:
        CoreError: the file is damaged, or is no backup.
    """
    from zlayer_native._bridge import backup  # Other `raft` verbs need no core.

    try:
        header = backup.inspect_backup(file)
    except CoreError as error:
        header = backup.read_header(file)
        output.note(
            f"the backup has arrived whole, but this command line can't read its contents: {error}."
            " If the servers are newer, verify and restore it with their version"
        )
        return header
    if volumes := backup.read_work(file)["volumes"]:
        output.note(
            f"the backup does not contain the data of {volumes_of(volumes)}. Save each with"
            " `zlayerd volume export NAME --stop --project PROJECT`"
        )
    return header

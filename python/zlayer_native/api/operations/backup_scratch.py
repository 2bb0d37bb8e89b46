"""The temporary files to which the core saves a backup before it is downloaded or copied."""

from pathlib import Path

#: Prefix of their names.
BACKUP_PREFIX = "backup-"


def remove_backups(scratch: Path) -> None:
    """Remove the backup files that an earlier process left behind."""
    for path in scratch.glob(f"{BACKUP_PREFIX}*"):
        path.unlink(missing_ok=True)

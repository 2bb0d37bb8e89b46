"""The block `backups`: the schedule of a server's backups."""

from pathlib import Path

from zlayer_native.model.reporting import registry
from zlayer_native.model.validation.fields import CountOrNull, FilePathOrNull, SecondsOrNull
from zlayer_native.model.validation.model import Model

DEFAULT_EVERY_SECS = 12 * 3600
DEFAULT_KEEP = 10


@registry.block("the block backups")
class BackupsConfig(Model):
    """A server's scheduled backups. Setting any of these keys turns them on.

    Attributes:
        every: time between backups of the control state and the artifacts; 12 hours if only other
            keys of this block are set. Without any of them, the server makes no backups.
        keep: number of this server's backups that are kept; 10 unless set.
        dir: directory of the backups, preferably on another disk; `<data_dir>/backups` unless set.
    """

    every: SecondsOrNull = None
    keep: CountOrNull = None
    dir: FilePathOrNull = None

    @property
    def is_enabled(self) -> bool:
        """Whether the server makes backups."""
        return any((self.every, self.keep, self.dir))

    def folder(self, data_dir: Path) -> Path:
        """Return the directory of the backups."""
        return (self.dir or data_dir / "backups").absolute()

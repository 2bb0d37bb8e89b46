"""Decides whether a backup still belongs to the cluster as it is now."""

from pathlib import Path
from typing import NamedTuple

from zlayer_native._bridge.backup import read_header, read_trust
from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.errors import CoreError

#: A restore or a recovery from a copy adds this to the log's index: the core's `RESUME_MARGIN`.
_RESTORE_MARGIN = 10**12


class Lineage(NamedTuple):
    """What a backup must share with the cluster to be of any use.

    Attributes:
        cas: the CAs' certificates. The keys of another CA do not restore the backup.
        restores: how often the cluster was restored. Earlier backups are of an abandoned history.
    """

    cas: tuple[str, ...]
    restores: int

    @classmethod
    def of_backup(cls, state: Path) -> Lineage | None:
        """Read a backup's file, which blocks; None if the file is damaged or unreadable."""
        try:
            index = read_header(state)["applied_index"]
            return cls(tuple(read_trust(state)["cas"]), index // _RESTORE_MARGIN)
        except CoreError:
            return None


def read_cas(core: Server) -> tuple[str, ...]:
    """Return `Lineage.cas` of this server's copy of the state."""
    view = core.ca()
    rotation = view["rotation"]
    return (rotation["previous"], rotation["next"]) if rotation else (view["certificate"],)


def count_restores(core: Server) -> int:
    """Return `Lineage.restores` of this server's copy of the state. This scans all nodes."""
    return parse(core.status())["log"]["last_index"] // _RESTORE_MARGIN

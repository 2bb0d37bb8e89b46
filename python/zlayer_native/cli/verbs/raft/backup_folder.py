"""Chooses the newest backup in a folder by the index of its log, never by a name or a clock."""

import os
import re
import shlex
from dataclasses import dataclass
from pathlib import Path

from zlayer_native._bridge.backup import read_header
from zlayer_native.cli import output
from zlayer_native.cli.verbs.raft.saved_keys import SavedKeys
from zlayer_native.errors import ConfigError, CoreError
from zlayer_native.model import backup_frame
from zlayer_native.model.generated.admin import BackupHeader
from zlayer_native.model.saved_artifacts import verify_artifact
from zlayer_native.system.files import presence

#: Levels of subfolders that are searched, and the maximum number of backups.
_DEPTH_MAX, _BACKUPS_MAX = 3, 100_000
_ARTIFACTS = "artifacts"
_SCHEDULED_NAME = re.compile(r"\d{8}T\d{6}Z-.+-server-\d+(\.\w+)?")


@dataclass(frozen=True)
class Candidate:
    """A backup's file.

    Attributes:
        header: None if the file is so damaged that it has none.
        damage: why the file can't be restored; empty if its checksum is right.
    """

    file: Path
    header: BackupHeader | None
    damage: str = ""

    @property
    def index(self) -> float:
        """The position of its state in the cluster's history; infinite if that is unknown."""
        return self.header["applied_index"] if self.header else float("inf")


class BackupFolder:
    """The backups in a folder and its subfolders, whether scheduled or saved by hand.

    Raises:
        ConfigError: the folder has no backups, or part of it can't be read.
    """

    def __init__(self, folder: Path) -> None:
        self.path = folder
        self._artifact_folders: list[Path] = []
        self._candidates: list[Candidate] = []
        self._search(folder, _DEPTH_MAX)
        if not self._candidates:
            raise ConfigError(
                f"{folder} has no backups: there is no .zlb file in it, or up to {_DEPTH_MAX}"
                " folders below it. If it is on a disk of its own, mount that"
            )

    def _search(self, folder: Path, depth: int) -> None:
        try:
            entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
        except OSError as error:
            raise ConfigError(
                f"{folder}: {error.strerror}; it may hold the newest backup, so restore as root"
            ) from None
        names = {entry.name for entry in entries}
        if _SCHEDULED_NAME.fullmatch(folder.name) and "cluster.zlb" not in names:
            output.note(f"warning: {folder} has no cluster.zlb; was it copied completely?")
        for entry in entries:
            path = Path(entry.path)
            # A backup that is still being written is hidden, or has the suffix `.partial`.
            if entry.name.startswith((".", "lost+found")) or path.suffix == ".partial":
                continue
            if entry.name == _ARTIFACTS:
                self._artifact_folders.append(path)
            elif path.suffix == ".zlb" and not entry.is_dir():
                self._add(path)
            elif depth and entry.is_dir():
                self._search(path, depth - 1)

    def _add(self, file: Path) -> None:
        if len(self._candidates) == _BACKUPS_MAX:
            raise ConfigError(f"{self.path} has over {_BACKUPS_MAX:,} backups: name a subfolder")
        if not presence.is_file(file):
            self._candidates.append(Candidate(file, None, f"{file}: not a regular file"))
            return
        try:
            self._candidates.append(Candidate(file, read_header(file)))
        except CoreError as error:
            self._candidates.append(Candidate(file, backup_frame.peek_header(file), str(error)))

    def intact_backups(self, cluster_id: str) -> list[Candidate]:
        """Return a cluster's intact backups, newest first."""
        intact = (
            candidate
            for candidate in self._candidates
            if not candidate.damage
            and candidate.header
            and candidate.header["cluster_id"] == cluster_id
        )
        return sorted(intact, key=lambda candidate: (candidate.index, candidate.file), reverse=True)

    def saved(self, name: str) -> Path | None:
        """Find the keys or the configuration: beside the newest backup, or at the folder's top."""
        clusters = self._clusters()
        newest = self.intact_backups(*clusters)[:1] if len(clusters) == 1 else []
        places = [*(candidate.file.parent for candidate in newest), self.path]
        return next((place / name for place in places if presence.exists(place / name)), None)

    def _clusters(self) -> set[str]:
        return {c.header["cluster_id"] for c in self._candidates if c.header and not c.damage}

    def newest(self, keys: SavedKeys | None) -> Path:
        """Return the newest backup of the keys' cluster, or of the only cluster in the folder.

        Raises:
            ConfigError: there is none, or a damaged backup may be newer.
        """
        clusters = self._clusters()
        if not clusters:
            raise ConfigError(f"{self.path} has no intact backup: {self._candidates[-1].damage}")
        found = ", ".join(sorted(clusters))
        if keys is None and len(clusters) > 1:
            raise ConfigError(
                f"{self.path} has backups of several clusters ({found}): choose one with --keys,"
                " or name a backup's own folder"
            )
        cluster_id = keys.cluster_id if keys else found
        if keys and cluster_id not in clusters:
            raise ConfigError(
                f"{keys.path} belongs to cluster {cluster_id}, but the backups in {self.path}"
                f" belong to {found}: pass that cluster's keys with --keys"
            )
        newest = self.intact_backups(cluster_id)[0]
        others = clusters - {cluster_id}
        for candidate in self._candidates:
            if not candidate.damage or (
                candidate.header and candidate.header["cluster_id"] in others
            ):
                continue
            if candidate.index > newest.index:
                raise ConfigError(
                    f"a backup that may be the newest is damaged: {candidate.damage}. Copy it"
                    " again, or move it out of the folder. The newest intact backup is"
                    f" {shlex.quote(str(newest.file))}"
                )
            output.note(f"warning: ignoring a damaged backup: {candidate.damage}")
        return newest.file

    def find_artifact(self, sha256: str) -> Path | None:
        """Return an intact copy of an artifact from any backup; warn if all copies are damaged."""
        damage = None
        for file in (folder / sha256 for folder in reversed(self._artifact_folders)):
            if presence.is_file(file):
                try:
                    verify_artifact(file)
                except ConfigError as error:
                    damage = damage or str(error).partition("; ")[0]
                else:
                    return file
        if damage:
            output.note(f"warning: {damage}")
        return None


def newer_sibling(file: Path, header: BackupHeader) -> Path | None:
    """Return the newest scheduled backup beside a scheduled one, if it has a later state."""
    if not _SCHEDULED_NAME.fullmatch(file.absolute().parent.name):
        return None
    newer = [
        (other["applied_index"], sibling)
        for sibling in file.absolute().parent.parent.glob("2*/cluster.zlb")
        if (other := backup_frame.peek_header(sibling))
        and other["cluster_id"] == header["cluster_id"]
        and other["applied_index"] > header["applied_index"]
    ]
    return max(newer)[1] if newer else None

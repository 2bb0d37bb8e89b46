"""The record of one replica's copy of its artifact, and what counts as written there."""

import contextlib
import dataclasses
import os
import stat
from collections.abc import Sequence
from pathlib import Path

from zlayer_native.model.scalars.kept_paths import covers
from zlayer_native.replicas.kept import scans
from zlayer_native.replicas.kept.record import Record
from zlayer_native.replicas.written import kept_paths, sqlite_files
from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import Entry, Folder


@dataclasses.dataclass(slots=True, eq=False)
class CopyRecord(Record):
    """The copy of a service's replica. `lane` is that replica's `SERVICE.SLOT.FENCE`.

    Attributes:
        kept: the paths that were links into a volume when the replica started.
        volume: the folder of that volume.
        disposable: the paths whose files may be deleted.
        databases: the SQLite files that the replica has written; None until they are counted.
        originals: for a copy that 0.6.0 made, the folders from which it may have been made.
        has_kept_files: whether a file has replaced a link of `kept`, and is not in the volume.
    """

    kept: Sequence[str] = ()
    volume: str = ""
    disposable: Sequence[str] = ()
    databases: Sequence[str] | None = None
    originals: Sequence[str] = ()
    has_kept_files: bool = False

    @property
    def service(self) -> str:
        """The qualified name of the replica's service."""
        return self.lane.rsplit(".", 2)[0]

    @property
    def slot(self) -> int:
        """The replica's slot."""
        return int(self.lane.rsplit(".", 2)[1])

    @property
    def fence(self) -> int:
        """The replica's fence."""
        return int(self.lane.rsplit(".", 2)[2])

    @property
    def knows_owner(self) -> bool:
        """Whether `own_account` is known. For a copy of 0.6.0, that takes its assignment."""
        return not self.originals or self.version > 0

    @property
    def may_be_evicted(self) -> bool:
        """Whether the folder is known to have no database, and no file of a kept path."""
        return self.databases is not None and not (self.databases or self.has_kept_files)

    def is_new(self, records: Path) -> scans.IsNew:
        """Return a predicate for the entries that are written, and not disposable. Blocks."""
        differs = Record.is_new(self, records)

        def is_written(entry: Entry) -> bool:
            paths = (entry.name, sqlite_files.database_of(entry.name) or entry.name)
            is_disposable = any(covers(self.disposable, path) for path in paths)
            if is_disposable and not any(covers(self.kept, path) for path in paths):
                return False
            return differs(entry) or _has_new_journal(entry, differs)

        return is_written

    def count(
        self, root: Folder, records: Path, stored: Sequence[str], secs: float
    ) -> scans.FileStats:
        """Count the written files, and update `databases` and `has_kept_files`. Blocks."""
        if self.originals and self.state == "used" and not presence.exists(self.manifest(records)):
            self.write_manifest(root, records)
        is_new, path = self.is_new(records), self.path
        databases: list[str] = []

        def is_counted(entry: Entry) -> bool:
            if _is_companion(entry) or not is_new(entry):
                return False
            if sqlite_files.may_be_database(entry.status) and sqlite_files.is_database(
                root, entry.name
            ):
                databases.append(entry.name)
            return True

        # The files of a mount outlive the copy, and are not the worker's to move.
        figures = scans.count(root, is_counted, {*stored, *root.mounts()}, secs)
        has_kept_files = bool(self.kept) and kept_paths.has_files(root, self.kept, is_new)
        if self.path == path:  # Otherwise the replica has ended, and the final count follows.
            self.databases, self.has_kept_files = databases, has_kept_files
        return figures

    def write_manifest(self, root: Folder, records: Path) -> None:
        """List the entries that the replica has not written. Blocks."""
        with contextlib.ExitStack() as opened:
            originals = []
            for path in self.originals:
                with contextlib.suppress(OSError):
                    originals.append(opened.enter_context(Folder(path)))

            def is_original(entry: Entry) -> bool:
                return not self.originals or any(_is_copy(root, entry, old) for old in originals)

            manifest = scans.manifest_of(root, is_original)
        records.mkdir(0o700, exist_ok=True)
        (new := records / f"{self.name}.listing").write_bytes(manifest)
        new.replace(self.manifest(records))


def _sibling(entry: Entry, base: str) -> Entry | None:
    """Return the regular file with this name in an entry's folder."""
    try:
        status = os.lstat(base, dir_fd=entry.parent)
    except OSError:
        return None
    name = entry.name.removesuffix(entry.base) + base
    return Entry(name, status, entry.parent, base) if stat.S_ISREG(status.st_mode) else None


def _is_companion(entry: Entry) -> bool:
    database = sqlite_files.database_of(entry.base)
    return bool(database and _sibling(entry, database))


def _has_new_journal(entry: Entry, differs: scans.IsNew) -> bool:
    """Whether a database has changed in its WAL, which leaves the main file as it was."""
    if not sqlite_files.may_be_database(entry.status):
        return False
    journals = (_sibling(entry, entry.base + suffix) for suffix in sqlite_files.JOURNALS)
    return any(journal and journal.status.st_size and differs(journal) for journal in journals)


def _is_copy(root: Folder, entry: Entry, original: Folder) -> bool:
    try:
        status = original.status(entry.name)
        if stat.S_IFMT(status.st_mode) != stat.S_IFMT(entry.status.st_mode):
            return False
        if not stat.S_ISREG(status.st_mode) or os.path.samestat(status, entry.status):
            return True
        is_alike = status.st_size == entry.status.st_size
        return is_alike and scans.digest(original, entry.name) == scans.digest(root, entry.name)
    except OSError:
        return False

"""A worker's cache of unpacked artifacts and installed environments.

    entries/KEY.RANDOM/   made in place: an environment can't be moved
    entries/KEY.json      names that folder, and is written last: only then does the entry exist
    replicas/FENCE.uses   the keys that a replica needs, which are not collected
    replicas/FENCE.copy-RANDOM/  its own copy of its artifact; 0.6.0 wrote no `copy-`
    downloads/, uv/UID/, trash/

A start does not wait for the disk. Until the collector has synced an entry, it is valid only until
the machine restarts.
"""

import contextlib
import json
import os
import time
from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from zlayer_native.replicas.deferred_deletions import defer
from zlayer_native.replicas.workdir import has_mount
from zlayer_native.system.files import presence
from zlayer_native.system.files.state_files import read_state, replace_file
from zlayer_native.system.machine.fingerprint import boot_key

#: Minimum and maximum seconds that an entry is kept after its last use.
_KEPT_MIN_SECS, _KEPT_MAX_SECS = 60, 7 * 86_400
#: Seconds for which a download can be resumed.
_DOWNLOAD_KEPT_SECS = 3600
#: Share of the cache's size limit that is reserved for uv's own cache. Without that, the next
#: environment would download and store the same packages again.
_UV_SHARE = 0.1


class _Record(TypedDict):
    folder: str
    bytes: int
    #: The boot id at which the entry was made; None once the entry is synced to disk.
    boot: str | None
    notes: NotRequired[dict[str, Any]]


class Cache:
    """The folders of the cache. All methods are quick, and only one thread calls them.

    Args:
        root: its folder.
        bytes_max: its size limit. Entries that replicas use stay even if they exceed it.
    """

    def __init__(self, root: Path, bytes_max: int) -> None:
        self._root = root
        self._bytes_max = bytes_max
        self._entries, self._replicas = root / "entries", root / "replicas"
        self.downloads, self.trash = root / "downloads", root / "trash"
        self._boot = boot_key()
        #: Paths that are in use, which the collector must keep. A path is listed once for each
        #: user.
        self._busy: list[Path] = []
        #: For each of uv's cache folders, the disk space that it shares with no cache entry. A
        #: folder is left out if it may have changed since it was measured.
        self.uv_bytes: dict[Path, int] = {}

    def make_folders(self) -> None:
        """Create missing folders. Other users can reach only those whose names they are given."""
        for folder in (self._root.parent.parent, self._root.parent):
            folder.mkdir(0o700, parents=True, exist_ok=True)
        for folder in (self._root, self._entries, self._replicas, self._root / "uv"):
            folder.mkdir(0o700, exist_ok=True)
            folder.chmod(0o711)
        for folder in (self.downloads, self.trash):
            folder.mkdir(0o700, exist_ok=True)

    def claim(self, fence: int, key: str) -> None:
        """Keep an entry, whether or not it exists yet, for as long as a replica exists."""
        uses = self._replicas / f"{fence}.uses"
        uses.touch(0o600)
        if key not in uses.read_text(errors="replace").split():
            with uses.open("a") as file:
                file.write(f"\n{key}")

    def claimed_by(self, fence: int) -> list[Path]:
        """Return the folders of the entries that a replica has claimed, in that order."""
        uses = self._replicas / f"{fence}.uses"
        keys = uses.read_text(errors="replace").split() if presence.exists(uses) else []
        records = (read_state(self._entries / f"{key}.json", _Record) for key in keys)
        return [self._entries / record["folder"] for record in records if record]

    def find(self, key: str) -> Path | None:
        """Return the folder of an entry, if it is complete."""
        record = self._record(key)
        return None if record is None else self._entries / record["folder"]

    def notes(self, key: str) -> Mapping[str, Any]:
        """Return the notes that an entry was published with."""
        record = self._record(key)
        return {} if record is None else record.get("notes", {})

    def with_prefix(self, prefix: str) -> dict[str, Path]:
        """Return the folders of the entries with this key prefix, most recently used first."""
        files = sorted(self._record_files(prefix), key=os.path.getmtime, reverse=True)
        return {path.stem: folder for path in files if (folder := self.find(path.stem))}

    @contextlib.contextmanager
    def new_folder(self, key: str, mode: int) -> Iterator[Path]:
        """Yield an empty folder for an entry. It is discarded unless it is published."""
        folder = self._entries / f"{key}.{os.urandom(8).hex()}"
        folder.mkdir()
        try:
            folder.chmod(mode)
            with self.holding(folder):
                yield folder
        finally:
            if self.find(key) != folder:
                self.discard(folder)

    def publish(
        self, key: str, folder: Path, size: int, notes: Mapping[str, Any] | None = None
    ) -> None:
        """Make a complete folder the entry of its key."""
        record: _Record = {"folder": folder.name, "bytes": size, "boot": self._boot}
        self._write(key, {**record, "notes": dict(notes)} if notes else record)

    def new_copy(self, fence: int) -> Path:
        """Return an empty folder that belongs to a replica for as long as that exists."""
        for former in self._replicas.glob(f"{fence}.*/"):
            if presence.is_dir(former):
                self.discard(former)
        folder = self._replicas / f"{fence}.copy-{os.urandom(6).hex()}"
        folder.mkdir(0o700)
        return folder

    def uv_folder(self, uid: int) -> Path:
        """Return a user's folder for uv's own cache."""
        folder = self._root / "uv" / str(uid)
        folder.mkdir(0o700, exist_ok=True)
        os.utime(folder)
        return folder

    @contextlib.contextmanager
    def holding(self, *paths: Path) -> Iterator[None]:
        """Protect these paths from the collector."""
        self._busy += paths
        try:
            yield
        finally:
            for path in paths:
                self._busy.remove(path)
                self.uv_bytes.pop(path, None)

    def discard(self, path: Path) -> None:
        """Move something into the trash. If that fails, the collector finds it again.

        What contains a mount stays in its place until the unmount.
        """
        with contextlib.suppress(OSError):
            if has_mount(path):
                defer(self._root.parent.parent, path)
            else:
                path.rename(self.trash / os.urandom(8).hex())

    def collect(self, fences: AbstractSet[int], *, is_disk_full: bool = False) -> bool:
        """Move to the trash whatever these replicas don't use and isn't worth keeping.

        Space goes to the entries in use, then to the others by their last use, then to downloads
        and to uv. Return whether the cache is still over its limit because something is too new or
        busy to go.
        """
        claimed = self._release(fences)
        now = time.time()
        is_over_limit = False
        ages = {path: now - path.stat().st_mtime for path in self._record_files()}
        reserved = min(sum(self.uv_bytes.values()), int(self._bytes_max * _UV_SHARE))
        room = self._bytes_max - reserved
        kept = set(self._busy)
        for path in sorted(ages, key=lambda path: (path.stem not in claimed, ages[path])):
            record = self._record(path.stem)
            if record is not None and path.stem not in claimed:
                fits = record["bytes"] <= room
                is_busy = self._entries / record["folder"] in kept
                age_max = -1 if is_disk_full else _KEPT_MAX_SECS if fits else _KEPT_MIN_SECS
                if ages[path] > age_max and not is_busy:
                    record = None
                    self.uv_bytes.clear()  # The entry may have shared files with uv's folders.
                is_over_limit |= record is not None and not fits
            if record is None:
                path.unlink()
            else:
                room -= record["bytes"]
                kept |= {path, self._entries / record["folder"]}
        for path in {*self._entries.iterdir()} - kept:
            self.discard(path)
        room = max(room, 0)
        for folder, secs, secs_min in (
            ("downloads", _DOWNLOAD_KEPT_SECS, _KEPT_MIN_SECS),
            ("uv", _KEPT_MAX_SECS, -1),  # No minimum age: a busy worker uses it all the time.
        ):
            room += reserved if folder == "uv" else 0
            for path in sorted((self._root / folder).iterdir(), key=os.path.getmtime, reverse=True):
                status = path.lstat()
                size = self.uv_bytes.get(path, 0) if folder == "uv" else status.st_size
                age_max = -1 if is_disk_full else secs if size <= room else secs_min
                if now - status.st_mtime > age_max and path not in self._busy:
                    self.discard(path)
                    self.uv_bytes.pop(path, None)
                else:
                    is_over_limit |= size > room
                    room = max(room - size, 0)
        return is_over_limit

    def unmeasured(self) -> list[Path]:
        """Return uv's folders that are missing from `uv_bytes`."""
        return [*{*(self._root / "uv").iterdir()} - self.uv_bytes.keys()]

    def unsynced(self) -> dict[str, str]:
        """Return the names of the folders that may not be synced yet, by key."""
        records = {path.stem: self._record(path.stem) for path in self._record_files()}
        return {
            key: record["folder"] for key, record in records.items() if record and record["boot"]
        }

    def mark_synced(self, folders: dict[str, str]) -> None:
        """Record that these entries will survive a crash of the machine."""
        for key, folder in folders.items():
            if (record := self._record(key)) is not None and record["folder"] == folder:
                self._write(key, {**record, "boot": None})

    def _release(self, fences: AbstractSet[int]) -> set[str]:
        """Remove the copies and claims of all other replicas; return the keys that are claimed."""
        claimed = set()
        alive = {*map(str, fences)}
        for path in [*self._replicas.iterdir()]:
            keys = path.read_text(errors="replace").split() if path.suffix == ".uses" else []
            if path.name.partition(".")[0] in alive:
                claimed.update(keys)
                continue
            for key in keys:
                with contextlib.suppress(OSError):
                    os.utime(self._entries / f"{key}.json")
            self.discard(path)
        return claimed

    def _record_files(self, key_prefix: str = "") -> list[Path]:
        return presence.matching(self._entries, f"{key_prefix}*.json")

    def _record(self, key: str) -> _Record | None:
        record: _Record | None = read_state(self._entries / f"{key}.json", _Record)
        if record is None:
            return None
        is_intact = record["boot"] in (None, self._boot)
        return record if is_intact and presence.is_dir(self._entries / record["folder"]) else None

    def _write(self, key: str, record: _Record) -> None:
        replace_file(self._entries / f"{key}.json", json.dumps(record), 0o600)

"""Finds and moves what a task has added to a folder, without reading the rest of that folder.

Each function blocks, and follows no link.
"""

import os
import posixpath
import stat
from array import array
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from zlayer_native.replicas.kept import scans
from zlayer_native.system.files.folders import Folder

#: Python's cache. It stays for the next task, which would otherwise compile the artifact again.
_BYTECODE = "__pycache__"


class Snapshot:
    """A hash of each entry of a clean folder, by subfolder. It is valid only in this process."""

    def __init__(self, root: Folder) -> None:
        self._hashes: dict[str, array[int]] = {}
        waiting = [""]
        while waiting:
            statuses = _statuses(root, subfolder := waiting.pop())
            statuses.pop(_BYTECODE, None)
            hashes = (
                _hash(name, status) if _shows_changes(status) else 0
                for name, status in statuses.items()
            )
            self._hashes[subfolder] = array("q", hashes)
            waiting += (
                posixpath.join(subfolder, name)
                for name, status in statuses.items()
                if name != "." and stat.S_ISDIR(status.st_mode)
            )

    def subfolders(self, changed: Sequence[str] | None = None) -> list[str]:
        """Return the subfolders that the guard has reported; all of them if it can't tell."""
        is_known = changed is not None and all(name in self._hashes for name in changed)
        return [*(changed or ())] if is_known else [*self._hashes]

    def additions(self, root: Folder, subfolders: Iterable[str]) -> list[str] | None:
        """Return the new entries of these subfolders; None if moving those would not clean it."""
        if root.mounts():
            return None
        added = []
        for subfolder in subfolders:
            statuses, missing = _statuses(root, subfolder), {*self._hashes[subfolder]}
            hashes = {name: _hash(name, status) for name, status in statuses.items()}
            original = {name for name in hashes if hashes[name] in missing}
            if missing - {*hashes.values()}:
                return None
            for name in statuses.keys() - original:
                path, mode = posixpath.join(subfolder, name), statuses[name].st_mode
                if stat.S_ISDIR(mode) and not mode & stat.S_IWUSR:  # Only root could move it.
                    return None
                if stat.S_ISDIR(mode) and name == _BYTECODE:
                    added += _foreign_bytecode(root, path, original)
                else:
                    added.append(path)
        return added


def _statuses(root: Folder, subfolder: str) -> dict[str, os.stat_result]:
    """Return the status of each entry of a subfolder, and its own status as `.`."""
    with root.folder(subfolder) as folder:
        return {name: os.lstat(name, dir_fd=folder.fd) for name in (".", *folder.names())}


def _shows_changes(status: os.stat_result) -> bool:
    return stat.S_ISDIR(status.st_mode) or scans.has_reliable_mtime(status)


def _hash(name: str, status: os.stat_result) -> int:
    identity = (name, status.st_ino, status.st_mode, status.st_uid)
    if stat.S_ISDIR(status.st_mode):
        return hash(identity)
    # The ctime of a large, shared file changes whenever another replica links to it.
    ctime_ns = status.st_ctime_ns if status.st_nlink == 1 else 0
    return hash((*identity, status.st_size, status.st_mtime_ns, ctime_ns))


def _foreign_bytecode(root: Folder, cache: str, sources: set[str]) -> list[str]:
    """Return the entries of a `__pycache__` that belong to none of the shipped modules."""
    foreign = (name for name in root.names(cache) if f"{name.partition('.')[0]}.py" not in sources)
    return [f"{cache}/{name}" for name in foreign]


def move(root: Folder, names: Sequence[str], target: Path, ids: Mapping[str, Any] | None) -> None:
    """Move entries to the same paths in the empty folder `target`, which no replica can reach."""
    for parent in sorted({parent for name in names for parent in Path(name).parents}):
        (target / parent).mkdir(exist_ok=True)
        if ids is not None:
            os.chown(target / parent, ids["uid"], ids["gid"])
    with Folder.own(target) as destination:
        for name in names:
            with root.at(name) as (old, base), destination.at(name) as (new, _):
                os.rename(base, base, src_dir_fd=old, dst_dir_fd=new)

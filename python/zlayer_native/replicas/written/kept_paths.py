"""Puts the paths of `keep` into their volume, and links them from a replica's copy of its artifact.

The volume has each path at the same place as the copy. Everything blocks, and follows no link.
"""

import contextlib
import json
import os
import posixpath
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path

from zlayer_native.model.scalars.kept_paths import covers
from zlayer_native.replicas.kept import scans
from zlayer_native.replicas.written import sqlite_files
from zlayer_native.replicas.written.moving import Transfer, make_folders, replacing, status_of
from zlayer_native.system.files.folders import Entry, Folder

#: A file in the volume with the digest of each file that an artifact has put into a kept folder.
_SEEDS = ".zlayer-seeds.json"
_SEEDS_BYTES_MAX = 64 << 20


def take(
    left: Folder, volume: Folder, paths: Sequence[str], were_linked: Sequence[str]
) -> list[str]:
    """Move the files that an ended replica has left at kept paths into the volume.

    The volume's own files stay. But a replica that had the path linked has replaced that link on
    purpose, as an atomic write does, so its file wins unless the volume's was written afterwards.

    Returns:
        The files that the volume can't take, for example because a folder has their name.
    """
    transfer = Transfer(left, volume)
    unmoved = []
    for name, status in _files(left, volume, paths):
        present = status_of(volume, name)
        if stat.S_ISLNK(status.st_mode) and covers(were_linked, name):
            continue  # The worker's own link into the volume would replace the file there.
        if present is not None and os.path.samestat(status, present):
            continue  # An interrupted attempt has put it there.
        # The ctime shows when a file was renamed, even if it is an old one, such as a backup.
        is_newer = present is not None and status.st_ctime_ns >= present.st_mtime_ns
        is_due = present is None or (is_newer and covers(were_linked, name))
        if is_due and not transfer.add(name):
            unmoved.append(name)
    transfer.finish()
    return unmoved


def link(copy: Folder, volume: Folder, paths: Sequence[str], volume_path: Path) -> None:
    """Seed the volume from a new copy of the artifact, and replace the copy's paths by links."""
    _seed(copy, volume, paths)
    for path in paths:
        name = path.rstrip("/")
        shipped = status_of(copy, name)
        is_folder = path.endswith("/") or (shipped is not None and stat.S_ISDIR(shipped.st_mode))
        make_folders(volume, name if is_folder else posixpath.dirname(name))
    replace_by_links(copy, paths, volume_path)


def replace_by_links(copy: Folder, paths: Sequence[str], volume_path: Path) -> None:
    """Replace the paths in a new copy of the artifact by links into a volume that is seeded."""
    for name in (path.rstrip("/") for path in paths):
        make_folders(copy, posixpath.dirname(name))
        copy.delete(name)
        with copy.at(name) as (parent, base):
            os.symlink(volume_path / name, base, dir_fd=parent)


def has_files(root: Folder, paths: Sequence[str], is_new: scans.IsNew) -> bool:
    """Whether a replica has written a file at one of these paths."""
    entries = _entries(root, paths)
    return any(stat.S_ISREG(entry.status.st_mode) and is_new(entry) for entry in entries)


def _entries(root: Folder, paths: Sequence[str]) -> Iterator[Entry]:
    """Yield the readable entries at and below these paths."""

    def leads_to_paths(folder: Entry) -> bool:
        return covers(paths, folder.name) or any(covers([folder.name], path) for path in paths)

    entries = root.walk(enters=leads_to_paths, on_error=lambda *_: None)
    return (entry for entry in entries if covers(paths, entry.name))


def _files(
    root: Folder, volume: Folder, paths: Sequence[str]
) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the files at kept paths, without journals, and the links inside kept folders.

    Also makes their folders in the volume.
    """
    roots = {path.rstrip("/") for path in paths}
    for name, status, _, _ in _entries(root, paths):
        if stat.S_ISDIR(status.st_mode):
            with contextlib.suppress(OSError):  # A file of the volume is in the way.
                make_folders(volume, name)
        elif stat.S_ISLNK(status.st_mode) and name not in roots:
            yield name, status
        elif stat.S_ISREG(status.st_mode):
            database = sqlite_files.database_of(name)
            if not (
                database
                and any(sqlite_files.is_database(folder, database) for folder in (root, volume))
            ):
                yield name, status


def _seed(copy: Folder, volume: Folder, paths: Sequence[str]) -> None:
    """Put the shipped files into the volume, unless the program has its own or has deleted them.

    A kept folder may also hold style sheets and the like. Such a file follows the artifact for as
    long as the program leaves it unchanged.
    """
    seeds = _read_seeds(volume)
    known = dict(seeds)
    transfer = Transfer(copy, volume)
    for name, _ in _files(copy, volume, paths):
        is_missing = status_of(volume, name) is None
        if name in paths or sqlite_files.is_database(copy, name):
            if is_missing:
                transfer.add(name)
            continue
        shipped = _digest(copy, name)
        if name in seeds:
            is_due = shipped != seeds[name] and _has_digest(volume, name, seeds[name])
        else:
            is_due = is_missing
        if is_due and transfer.add(name):
            seeds[name] = shipped
    transfer.finish()
    if seeds != known:
        with replacing(volume, _SEEDS) as temporary, volume.create(temporary, 0o644) as file:
            file.write(json.dumps(seeds).encode())


def _digest(root: Folder, name: str) -> str:
    is_link = stat.S_ISLNK(root.status(name).st_mode)
    return f"link to {root.target(name)}" if is_link else scans.digest(root, name)


def _has_digest(root: Folder, name: str, digest: str) -> bool:
    with contextlib.suppress(OSError):
        return _digest(root, name) == digest
    return False


def _read_seeds(volume: Folder) -> dict[str, str]:
    with contextlib.suppress(OSError, ValueError, RecursionError), volume.read(_SEEDS) as file:
        if isinstance(seeds := json.loads(file.read(_SEEDS_BYTES_MAX)), dict):
            return seeds
    return {}

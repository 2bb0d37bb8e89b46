"""What a new named volume gets from its image: an owner, a mode and, with `seed`, files.

All of that is put into a partial copy, which becomes the volume by one rename. The functions block.
"""

import os
import shutil
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native.replicas.account import Ids, Root
from zlayer_native.replicas.storage import layers
from zlayer_native.replicas.storage.volume_store import StoredVolume, sync_file_system
from zlayer_native.replicas.workdir import give_tree


def fill(
    volume: StoredVolume,
    copy: Path,
    declared: Mapping[str, Any],
    root: Root,
    owner: Ids | None,
) -> None:
    """Durably write a volume's initial data to `copy`. If `owner` is given, it owns everything."""
    with volume.changing:
        volume.make_parents()
        volume.close_parent()
        copy.mkdir(0o700)
    if (source := _in_image(declared, root)) is None:
        copy.chmod(0o755)
        return
    folders = [(copy, source)]
    for folder, entry in folders if declared.get("seed") else ():  # The list grows during the loop.
        folders += _copy_children(entry, folder, owner)
    for folder, entry in reversed(folders):
        _copy_status(entry.status, folder, owner)
    copy.chmod(
        stat.S_IMODE(source.status.st_mode) | stat.S_IRWXU
    )  # The owner must be able to write to a volume.
    if any(copy.iterdir()):
        sync_file_system(copy)


def give(volume: StoredVolume, declared: Mapping[str, Any], root: Root, ids: Ids) -> None:
    """Give a volume to the replica's user.

    It is left alone if it has the owner and mode of the image's folder, and the user can write to
    it.
    """
    status = volume.path.stat()
    source = _in_image(declared, root)
    shift = 3 if status.st_gid in (ids.gid, *ids.groups) else 0
    may_write = (status.st_mode >> shift) & 0o7 == 0o7
    if not (may_write and source and _rights(source.status) == _rights(status)):
        give_tree(volume.path, ids)


def _rights(status: os.stat_result) -> tuple[int, int, int]:
    return status.st_uid, status.st_gid, status.st_mode


def _in_image(declared: Mapping[str, Any], root: Root) -> layers.Entry | None:
    entry = layers.find(root.layers, declared["at"]) if declared.get("at") else None
    return entry if entry and entry.is_folder else None


def _copy_children(
    source: layers.Entry, folder: Path, owner: Ids | None
) -> list[tuple[Path, layers.Entry]]:
    """Copy everything except devices and sockets; return the subfolders, which are still empty."""
    folders = []
    for name, entry in source.children():
        path, mode = folder / name, entry.status.st_mode
        if entry.is_folder:
            path.mkdir(0o700)
            folders.append((path, entry))
            continue
        if stat.S_ISREG(mode) or stat.S_ISLNK(mode):
            shutil.copyfile(entry.paths[0], path, follow_symlinks=False)
        elif stat.S_ISFIFO(mode):
            os.mkfifo(path)
        else:
            continue
        _copy_status(entry.status, path, owner)
    return folders


def _copy_status(status: os.stat_result, path: Path, owner: Ids | None) -> None:
    if os.geteuid() == 0:
        os.lchown(path, *((owner.uid, owner.gid) if owner else (status.st_uid, status.st_gid)))
    if stat.S_ISDIR(status.st_mode):
        path.chmod(stat.S_IMODE(status.st_mode))
    elif not stat.S_ISLNK(status.st_mode):
        # Drop setuid and setgid: a later version of the service may have no image, and run the file
        # on the host.
        path.chmod(status.st_mode & 0o777)
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns), follow_symlinks=False)

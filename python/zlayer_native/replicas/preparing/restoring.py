"""Restores a task's checkpoint into its clean folder. Runs in the helper process."""

import contextlib
import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from zlayer_native.errors import Refused
from zlayer_native.replicas.preparing import checkpoint_links
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.trees import as_user
from zlayer_native.system.archives import listing
from zlayer_native.system.archives import unpacking as archives
from zlayer_native.system.files.deletion import delete_tree
from zlayer_native.system.files.folders import Folder


def restore(
    file: str,
    folder: str,
    patterns: list[str],
    ids: Mapping[str, Any] | None,
    *,
    staging: str,
    below: str = "",
    layers: Sequence[str] = (),
) -> None:
    """Replace what the patterns match in `folder/below` with the files of an archive.

    This way, a file of the artifact that an earlier attempt deleted does not come back. The targets
    of the archive's links are replaced as well.

    Args:
        file: the archive.
        folder: the task's folder.
        patterns: the checkpoint's patterns.
        ids: the task's user, if that is not this process's.
        staging: an unused path on the same file system, in a folder that no replica can change.
        below: for a task in an image, the folder of its changes and the path where it starts.
        layers: that image's layers, topmost first.

    Raises:
        Failure: the archive can't be read.
    """
    staged = Path(staging)
    delete_tree(staged)
    staged.mkdir(0o700)
    try:
        if ids is not None:
            os.chown(staged, ids["uid"], ids["gid"])
        with Path(file).open("rb") as archive, as_user(ids):
            archives.unpack(archive, staged)
        with Folder.own(staged) as new, Folder(folder) as top:
            _make_folders(top, below, ids, layers)
            with top.folder(below) as start:
                for real in _matching_names(start, patterns).values():
                    start.delete(real)
                for name in _outermost(
                    {*_matching_names(new, patterns), *checkpoint_links.targets(new)}
                ):
                    above, _, base = name.rpartition("/")
                    above = start.resolve(above)
                    _make_folders(top, f"{below}/{above}", ids, layers)
                    with new.at(name) as (source, _), start.folder(above) as target:
                        target.delete(base)
                        os.rename(base, base, src_dir_fd=source, dst_dir_fd=target.fd)
    except Refused as error:
        raise Failure(str(error), "version") from None
    finally:
        delete_tree(staged)


def _matching_names(root: Folder, patterns: Sequence[str]) -> dict[str, str]:
    """Return the names that the patterns match. `.` expands to everything in the folder."""
    matched = {
        name: real
        for pattern in patterns
        for name, real in listing.matches(root, pattern, {}).items()
    }
    return {name: name for name in root.names()} if "" in matched else matched


def _outermost(names: set[str]) -> Iterator[str]:
    for name in sorted(names):
        if not any(str(parent) in names for parent in Path(name).parents):
            yield name


def _make_folders(
    top: Folder, path: str, ids: Mapping[str, Any] | None, layers: Sequence[str]
) -> None:
    """Make the missing folders of a path.

    A folder among an image's changes overrides the image's owner and mode for it, so it is given
    the same ones.
    """
    parts = [part for part in path.split("/") if part]
    for depth in range(1, len(parts) + 1):
        with top.at("/".join(parts[:depth])) as (parent, base):
            try:
                os.mkdir(base, 0o700, dir_fd=parent)
            except FileExistsError:
                continue
            descriptor = os.open(base, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
        try:
            mode = 0o755
            owner = ids and (ids["uid"], ids["gid"])
            if layers and depth == 1:
                owner = None
            elif status := _stat_in_image(layers, "/".join(parts[1:depth])):
                mode, owner = stat.S_IMODE(status.st_mode), (status.st_uid, status.st_gid)
            if owner and os.geteuid() == 0:
                os.fchown(descriptor, *owner)
            os.fchmod(descriptor, mode)
        finally:
            os.close(descriptor)


def _stat_in_image(layers: Sequence[str], name: str) -> os.stat_result | None:
    """Return the status of a folder in an image, if it exists."""
    for layer in layers:
        with contextlib.suppress(OSError), Folder.own(layer) as root:
            status = root.status(name)
            return status if stat.S_ISDIR(status.st_mode) else None
    return None

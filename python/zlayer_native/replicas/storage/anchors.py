"""Keeps a project's account out of folders that it may not enter, below the allowed host paths.

A path's *anchor* is the allowed path that contains it. Only the anchor is opened as root, and the
rest of the path as the account. The guard enforces that at every start. The check here comes first,
so that no other error reveals which names a closed folder has. The functions may block.
"""

import contextlib
import os
import stat
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.cause import Unsupported


def anchor_of(path: str, allowed: Iterable[str]) -> str:
    """Return the innermost allowed path that contains a path; `/` if none does."""
    containing = (str(Path(folder)) for folder in allowed if Path(path).is_relative_to(folder))
    return max(containing, key=len, default="/")


def outermost(allowed: Iterable[str]) -> list[str]:
    """Return the paths that are not inside another one."""
    folders = {*map(Path, allowed)}
    return [str(folder) for folder in folders if folders.isdisjoint(folder.parents)]


def places_in_volumes(spec: Mapping[str, Any]) -> Iterator[str]:
    """Yield the host paths of a service's mount points and `workdir` that lie in a host volume."""
    volumes = spec.get("volumes", {}).values()
    hosts = {volume.get("at") or volume.get("host"): volume.get("host") for volume in volumes}
    mount_points = (*hosts, *spec.get("files_at", {}).values(), *spec.get("mounts", ()))
    for place in filter(None, (spec["workdir"], *mount_points)):
        path = Path(os.path.normpath(place))
        enclosing = max(
            (
                mount_point
                for mount_point in hosts
                if mount_point and Path(mount_point) in path.parents
            ),
            key=len,
            default=None,
        )
        if enclosing and hosts[enclosing]:
            yield str(hosts[enclosing] / path.relative_to(enclosing))


def closed_folders(path: str, ids: Ids) -> list[Path]:
    """Return the ancestors of a path whose mode denies an account entry, outermost first."""
    closed = []
    with contextlib.suppress(OSError):
        for folder in reversed(Path(path).parents):
            status = folder.stat()
            needed = stat.S_IXGRP if status.st_gid in (ids.gid, *ids.groups) else stat.S_IXOTH
            if status.st_uid == ids.uid:
                needed = stat.S_IXUSR
            if stat.S_ISDIR(status.st_mode) and not status.st_mode & needed:
                closed.append(folder)
    return closed


def check_reachable(path: str, anchor: str, ids: Ids) -> None:
    """Raise `Unsupported` if a folder between an anchor and a path keeps an account out."""
    for folder in closed_folders(path, ids):
        if folder.is_relative_to(anchor) and _is_denied(anchor, folder, ids):
            raise Unsupported(
                f"{path}: its account may not enter {folder}: ask that folder's owner for access,"
                " or use another path"
            )


def _is_denied(anchor: str, folder: Path, ids: Ids) -> bool:
    """Ask the kernel, since an ACL may allow more than the mode does."""
    command = ["/bin/sh", "-c", 'test -x "$0"', f"./{folder.relative_to(anchor)}"]
    account: dict[str, Any] = {"user": ids.uid, "group": ids.gid, "extra_groups": ids.groups}
    with contextlib.suppress(PermissionError):  # On NFS, root may have fewer rights.
        return subprocess.call(command, cwd=anchor, env={}, **account) == 1  # noqa: S603
    return False

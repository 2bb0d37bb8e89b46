"""Distinguishes an administrator's symlinks from those that a replica could have created.

A link isn't safe just because root owns it: replicas may run as root, and can move other users'
links. What matters is whether replicas can write to the folder that contains it, or to an ancestor.
"""

import contextlib
import errno
import functools
import os
import stat
from collections.abc import Iterable
from pathlib import Path

from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.remote_mounts import RemoteMounts
from zlayer_native.system.files.folders import LINKS_MAX, LinkRefused


class Reach:
    """The folders in which replicas can write. Its methods block.

    Args:
        folders: the folders given to replicas, each with whether those replicas have the worker's
            own rights there. Other replicas can write only where the permissions allow.
        ids: the account of the replica that is about to start; None for the worker's own.
        has_hanging: whether one of `folders` is unresponsive. If so, folders on other remote file
            systems are skipped, since they can't contain the link.
    """

    def __init__(
        self,
        folders: Iterable[tuple[str, bool]],
        ids: Ids | None,
        *,
        has_hanging: bool = False,
    ) -> None:
        self._ids = None if ids is None or ids.uid == os.geteuid() else ids
        #: Links that belong to this uid are refused, whatever folder they are in.
        self._untrusted_uid = self._ids.uid if self._ids else None
        self._given = [*folders]
        self._remote = RemoteMounts() if has_hanging else None
        self._folders = functools.cache(self._identify)

    def _identify(self, around_link: Path) -> dict[tuple[int, int], bool]:
        """Key the folders by device and inode, since one may have several paths. May hang."""
        folders: dict[tuple[int, int], bool] = {}
        for folder, has_all_rights in self._given:
            if self._remote and self._remote.is_apart(folder, around_link):
                continue
            with contextlib.suppress(OSError):
                # Skip `/`: a replica with access to it needs no link, and it would make us refuse
                # every link.
                if not os.path.samestat(status := Path(folder).stat(), Path("/").stat()):
                    key = status.st_dev, status.st_ino
                    is_open = has_all_rights or os.geteuid() != 0
                    folders[key] = folders.get(key, False) or is_open
        return folders

    def resolve(self, path: str) -> str:
        """Return a path with each link replaced by its target. It need not exist.

        Use the result only in ways that follow no link: one may appear in it at any time.

        Raises:
            LinkRefused: a replica could have made one of the links.
            OSError: the links form a loop, or a folder has disappeared meanwhile.
        """
        resolved = Path("/")
        remaining = [*reversed(Path(path).parts)]
        links = 0
        while remaining:
            part = remaining.pop()
            link = (
                resolved.parent
                if part == ".."
                else Path("/")
                if part[0] == "/"
                else resolved / part
            )
            try:
                target = link.readlink()
            except OSError:
                resolved = link
                continue
            if (folder := self._writable_ancestor(resolved)) is not None:
                raise LinkRefused(link, f"is a link, and replicas can write in {folder}")
            if link.lstat().st_uid == self._untrusted_uid:
                raise LinkRefused(link, "is a link that belongs to the replica's account")
            if (links := links + 1) > LINKS_MAX:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
            remaining += reversed(target.parts)
        return str(resolved)

    def _writable_ancestor(self, folder: Path) -> Path | None:
        """Return the outermost folder through which a replica could modify `folder`, if any."""
        is_given = False
        for ancestor in (*reversed(folder.parents), folder):
            status = ancestor.lstat()
            given = self._folders(folder) if ancestor.name else {}  # The root never counts.
            has_all_rights = given.get((status.st_dev, status.st_ino))
            is_given |= has_all_rights is not None
            # In a sticky folder such as /tmp, only its owner can replace the folders of others.
            mode = 0 if status.st_mode & stat.S_ISVTX and ancestor != folder else status.st_mode
            is_owned = is_given and status.st_uid != 0
            is_shared = is_given
            if (ids := self._ids) is not None:
                is_owned |= status.st_uid == ids.uid
                is_shared |= status.st_gid in (ids.gid, *ids.groups)
            writers = stat.S_IWOTH | (stat.S_IWGRP if is_shared else 0)
            if has_all_rights or is_owned or mode & writers or not stat.S_ISDIR(status.st_mode):
                return ancestor
        return None

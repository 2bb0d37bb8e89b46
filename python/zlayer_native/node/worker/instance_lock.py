"""Locks that keep two workers from sharing an identity or a guard.

Two workers with one identity would take over each other's session for ever, and two with one guard
would stop each other's replicas. A record lock, unlike `flock`, belongs to the process: a forked
child neither holds it nor keeps it after its parent ends.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import struct
from dataclasses import dataclass
from pathlib import Path

from zlayer_native.errors import FolderInUse, IdentityError
from zlayer_native.system.files import private_files as files

_MODE = 0o600

#: `struct flock` of fcntl(2) on Linux: type, whence, start, length, pid, with native alignment.
_FLOCK = "hhqqi"

#: Locks held by this process, by pid and file. Record locks don't conflict within a process.
_held: set[tuple[int, Path]] = set()


@dataclass(frozen=True)
class Resource:
    """A lockable resource: its lock file, and the phrases for the error if it is in use."""

    file: str
    held: str
    setting: str


IDENTITY = Resource("lock", "has this identity", "identity_dir and data_dir")
REPLICAS = Resource("services.lock", "runs the replicas of this folder", "data_dir")


class InstanceLock:
    """Exclusive use of a resource in a folder until `release` or the end of the process."""

    def __init__(self, folder: Path, resource: Resource = IDENTITY) -> None:
        """Lock the folder; make it (mode 0700) if it is missing.

        Raises:
            FolderInUse: another worker uses it.
            IdentityError: it is not private, or can't be made.
        """
        # Don't tighten an existing replicas folder: the modes of the replicas' files must stay.
        if resource is IDENTITY or not files.exists(folder):
            files.make_private_dir(folder)
        self._key = (os.getpid(), folder.resolve() / resource.file)
        if self._key in _held:
            raise _in_use(folder, "another Worker of this process", resource)
        self._descriptor = _lock(folder / resource.file, resource)
        _held.add(self._key)

    def release(self) -> None:
        """Unlock the folder. Does nothing the second time, or in a forked child."""
        if self._key in _held and self._key[0] == os.getpid():
            _held.discard(self._key)
            os.close(self._descriptor)


def _in_use(folder: Path, holder: str, resource: Resource) -> FolderInUse:
    return FolderInUse(
        f"{folder}: {holder} {resource.held}: stop it first, or give each its own"
        f" {resource.setting}"
    )


def _lock(path: Path, resource: Resource) -> int:
    flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
    try:
        descriptor = os.open(path, flags, _MODE)
    except OSError as error:
        raise IdentityError(f"{path}: can't be opened: {error.strerror}") from error
    try:
        fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        holder = _holder(descriptor)
        os.close(descriptor)
        if error.errno not in (errno.EACCES, errno.EAGAIN):
            raise IdentityError(f"{path}: can't be locked: {error.strerror}") from error
        raise _in_use(path.parent, holder, resource) from error
    return descriptor


def _holder(descriptor: int) -> str:
    query = struct.pack(_FLOCK, fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
    with contextlib.suppress(OSError):
        kind, _, _, _, pid = struct.unpack(_FLOCK, fcntl.fcntl(descriptor, fcntl.F_GETLK, query))
        if kind != fcntl.F_UNLCK and pid > 0:
            return f"process {pid}"
    return "another process"

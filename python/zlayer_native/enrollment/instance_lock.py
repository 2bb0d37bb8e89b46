"""Locks that keep two workers from sharing an identity or a guard.

Two workers with one identity would take over each other's session for ever, and two with one guard
would stop each other's replicas.

A forked child closes its copies of the locks, so that it does not keep them after its parent exits.
"""

import contextlib
import errno
import fcntl
import os
from dataclasses import dataclass
from pathlib import Path

from zlayer_native.errors import FolderInUse, IdentityError
from zlayer_native.system.files import private_files as files
from zlayer_native.system.files.file_locks import holder_of, set_lock

_MODE = 0o600

#: The descriptor of each file that this process has locked.
_held: dict[Path, int] = {}


def _close_inherited() -> None:
    while _held:
        os.close(_held.popitem()[1])


os.register_at_fork(after_in_child=_close_inherited)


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
        self._path = folder.resolve() / resource.file
        if self._path in _held:
            raise _in_use_error(folder, "another Worker of this process", resource)
        _held[self._path] = _lock(folder / resource.file, resource)
        self._process: int | None = os.getpid()

    def release(self) -> None:
        """Unlock the folder. Does nothing the second time, or in a forked child."""
        if self._process == os.getpid():
            self._process = None
            descriptor = _held.pop(self._path)
            # A child that was just started may still have a copy of the descriptor.
            with contextlib.suppress(OSError):
                set_lock(descriptor, fcntl.F_UNLCK)
            os.close(descriptor)


def _in_use_error(folder: Path, holder: str, resource: Resource) -> FolderInUse:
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
        set_lock(descriptor, fcntl.F_WRLCK)
    except OSError as error:
        holder = _holder(descriptor)
        os.close(descriptor)
        if error.errno not in (errno.EACCES, errno.EAGAIN):
            raise IdentityError(f"{path}: can't be locked: {error.strerror}") from error
        raise _in_use_error(path.parent, holder, resource) from error
    # The kernel does not report the holder of an OFD lock.
    with contextlib.suppress(OSError):
        os.ftruncate(descriptor, os.write(descriptor, b"%d" % os.getpid()))
    return descriptor


def _holder(descriptor: int) -> str:
    with contextlib.suppress(OSError, ValueError):
        if (pid := holder_of(descriptor)) is not None:
            return f"process {pid if pid > 0 else int(os.read(descriptor, 16))}"
    return "another process"

"""Lets commands find the `zlayerd dev` that their user is running on this machine.

Each `dev` writes its address to a file in `~/.config/zlayerd/dev/`, and holds a lock on that file.
The kernel releases the lock however `dev` ends, so the file of a dead cluster is never used.
Like `dev`, its functions need Linux, but the module can be imported on any system.
"""

import contextlib
import json
import os
import stat
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple, TypedDict
lazy import fcntl

from zlayer_native.client.http import context_file

#: Maximum size of a file, which holds a URL and a path.
_BYTES_MAX = 16 * 1024
_WRITABLE_BY_OTHERS = stat.S_IWGRP | stat.S_IWOTH


class DevCluster(NamedTuple):
    """URL of a running `dev` cluster's API, and the file with its secret."""

    addr: str
    token_file: Path


class _Record(TypedDict):
    addr: str
    token_file: str


def find() -> DevCluster | None:
    """Return this user's running `dev` cluster; of several, the one that started first."""
    with contextlib.suppress(OSError, RuntimeError), _opened_folder() as folder:
        for name in _names(folder):
            with contextlib.suppress(OSError, ValueError, LookupError, TypeError):
                if content := _read_if_locked(folder, name):
                    record: _Record = json.loads(content)
                    return DevCluster(str(record["addr"]), Path(record["token_file"]))
    return None


@contextlib.contextmanager
def announced(cluster: DevCluster) -> Iterator[None]:
    """Let `find` return a cluster until the block ends.

    Raises:
        OSError: the file can't be written, or its folder is not private.
        RuntimeError: the user has no home folder.
    """
    path = _folder_path()
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    path.mkdir(mode=0o700, exist_ok=True)
    with _opened_folder() as folder:
        for name in _names(folder):
            with contextlib.suppress(OSError):
                if _read_if_locked(folder, name) is None:
                    os.unlink(name, dir_fd=folder)
    # The monotonic clock orders the names even if the wall clock is set back.
    file = path / f"{time.monotonic_ns():020}{_suffix()}"
    partial = file.with_suffix(".part")
    with os.fdopen(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as stream:
        try:
            fcntl.flock(stream, fcntl.LOCK_EX)
            json.dump(_Record(addr=cluster.addr, token_file=str(cluster.token_file)), stream)
            stream.flush()
            partial.rename(file)
            yield
        finally:
            partial.unlink(missing_ok=True)
            file.unlink(missing_ok=True)


def _folder_path() -> Path:
    return context_file.path().with_name("dev")


def _suffix() -> str:
    """Return the end of this machine's file names. Several machines may share a home folder."""
    return f"@{os.uname().nodename}.json"


@contextlib.contextmanager
def _opened_folder() -> Iterator[int]:
    path = _folder_path()
    folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        if not _is_private(os.fstat(folder)):
            raise PermissionError(f"{path} belongs to another user, or others can write to it")
        yield folder
    finally:
        os.close(folder)


def _names(folder: int) -> list[str]:
    return sorted(name for name in os.listdir(folder) if name.endswith(_suffix()))


def _read_if_locked(folder: int, name: str) -> bytes | None:
    """Return the content of a file whose `dev` is running; None if that has ended.

    Raises:
        OSError: the file can't be read, or is not this user's alone.
    """
    file = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=folder)
    try:
        if not _is_private(os.fstat(file)):
            raise PermissionError(name)
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return os.read(file, _BYTES_MAX)
        return None
    finally:
        os.close(file)


def _is_private(status: os.stat_result) -> bool:
    return status.st_uid == os.geteuid() and not status.st_mode & _WRITABLE_BY_OTHERS

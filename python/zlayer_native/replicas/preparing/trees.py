"""Copying, measuring and deleting whole folders. Runs in the helper."""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import stat
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

#: From linux/fs.h: share the blocks of another file until one of the two is written.
_FICLONE = 0x40049409
#: Size from which another user's replica gets a read-only link in place of a copy. Chosen.
_SHARED_FROM_BYTES = 16 << 20


def copy(source: str, target: str, owner: list[int] | None) -> None:
    """Copy what is in a folder into an empty one, and give it all to `owner`: a uid and a gid."""
    is_other = owner is not None and owner[0] != os.geteuid()
    with os.scandir(source) as entries:
        for entry in entries:
            path = Path(target, entry.name)
            if entry.is_symlink():
                path.symlink_to(Path(entry).readlink())
            elif entry.is_dir():
                path.mkdir()
                copy(entry.path, str(path), owner)
            elif not entry.is_file():  # A socket or a pipe that a build has left.
                continue
            elif is_other and entry.stat().st_size >= _SHARED_FROM_BYTES:
                path.hardlink_to(entry)
                continue
            else:
                _copy_file(Path(entry), path)
                path.chmod(stat.S_IMODE(entry.stat().st_mode))
            if owner is not None:
                os.lchown(path, *owner)
    # Last, so that its user can't reach into it while it is filled.
    if owner is not None:
        os.lchown(target, *owner)


def clone(code: str, target: str, ids: Mapping[str, Any] | None) -> None:
    """Copy an artifact with its installed packages, and point the editable ones at the copy."""
    if ids is not None:
        os.lchown(target, ids["uid"], ids["gid"])
    built_in = os.fsencode(Path(code).resolve())
    with as_user(ids):
        copy(code, target, None)
        for file in Path(target).glob("packages/lib/*/site-packages/*"):
            if file.is_file() and (file.suffix == ".pth" or "editable" in file.name):
                file.write_bytes(file.read_bytes().replace(built_in, os.fsencode(target)))


@contextlib.contextmanager
def as_user(ids: Mapping[str, Any] | None) -> Iterator[None]:
    """Have only a replica's rights, for work in a folder where its user may have put links."""
    if ids is None:
        yield
        return
    uid, gid, groups = os.geteuid(), os.getegid(), os.getgroups()
    os.setgroups(ids["groups"])
    os.setegid(ids["gid"])
    os.seteuid(ids["uid"])
    try:
        yield
    finally:
        os.seteuid(uid)
        os.setegid(gid)
        os.setgroups(groups)


def _copy_file(source: Path, target: Path) -> None:
    with source.open("rb") as old, target.open("xb") as new, contextlib.suppress(OSError):
        fcntl.ioctl(new, _FICLONE, old.fileno())
        return
    shutil.copyfile(source, target)


def size_of(folder: Path, *, unshared: bool = False) -> int:
    """Return the disk space below a folder; with `unshared`, only of files with one link."""
    total = 0
    for parent, folders, files in os.walk(folder):
        for name in (*folders, *files):
            with contextlib.suppress(OSError):  # uv may be at work in it.
                found = os.lstat(f"{parent}/{name}")
                if not (unshared and found.st_nlink > 1 and stat.S_ISREG(found.st_mode)):
                    total += found.st_blocks * 512
    return total


def measure(folders: list[str], *, unshared: bool = True) -> list[int]:
    """Return the disk space of each folder; by default only what deleting it would free."""
    return [size_of(Path(folder), unshared=unshared) for folder in folders]


def sweep(trash: str, *, must_sync: bool) -> None:
    """Delete all that is in a folder; with `must_sync`, write its file system to the disk."""
    for path in Path(trash).iterdir():
        if path.is_symlink() or not path.is_dir():
            path.unlink()
            continue
        if os.geteuid() != 0:
            _make_writable(path)
        shutil.rmtree(path, ignore_errors=True)  # What is left gets another try next time.
    if must_sync:
        import ctypes

        descriptor = os.open(trash, os.O_RDONLY)
        try:
            if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        finally:
            os.close(descriptor)


def _make_writable(folder: Path) -> None:
    """Open the folders that a program has closed, so that they can be emptied."""
    with contextlib.suppress(OSError):
        folder.chmod(0o700)
    for parent, names, _ in os.walk(folder):
        for path in (Path(parent, name) for name in names):
            if not path.is_symlink():
                with contextlib.suppress(OSError):
                    path.chmod(0o700)

"""Copies, measures and deletes whole folders. Runs in the helper process."""

import contextlib
import fcntl
import os
import shutil
import stat
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, BinaryIO

from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.storage.volume_store import sync_file_system
from zlayer_native.replicas.workdir import without_own_links
from zlayer_native.system.files.deletion import delete_tree
from zlayer_native.system.files.folders import Folder, LinkRefused

#: From linux/fs.h: share the blocks of another file until one of the two is written.
_FICLONE = 0x40049409
#: Size from which another user's replica gets a read-only hard link instead of a copy.
_SHARED_FROM_BYTES = 16 << 20


def copy(source: str, target: str, owner: list[int] | None, *, shares: bool = True) -> None:
    """Copy a folder's contents into an empty one, and give them to `owner`: a uid and a gid.

    Unless this process has only the user's rights, `target` must be unreachable for replicas. With
    `shares`, another user gets large files as read-only hard links to those in `source`.
    """
    shares &= owner is not None and owner[0] != os.geteuid()
    with Folder(without_own_links(source)) as folder:
        for name, status, parent, base in folder.walk():
            path = Path(target, name)
            if stat.S_ISLNK(status.st_mode):
                path.symlink_to(os.readlink(base, dir_fd=parent))
            elif stat.S_ISDIR(status.st_mode):
                path.mkdir()
            elif not stat.S_ISREG(status.st_mode):  # A socket or a pipe that a build has left.
                continue
            elif shares and status.st_size >= _SHARED_FROM_BYTES:
                os.link(base, path, src_dir_fd=parent, follow_symlinks=False)
                continue
            else:
                with folder.read(name) as old, path.open("xb") as new:
                    _copy_file(old, new)
                    os.fchmod(new.fileno(), stat.S_IMODE(status.st_mode))
            if owner is not None:
                os.lchown(path, *owner)
    # Give the folder away last, so that the new owner can't change it while it is being filled.
    if owner is not None:
        os.lchown(target, *owner)


def clone(code: str, target: str, ids: Mapping[str, Any] | None) -> None:
    """Copy an artifact with its installed packages, and point the editable ones at the copy."""
    if ids is not None:
        os.lchown(target, ids["uid"], ids["gid"])
    built_in = os.fsencode(without_own_links(code))
    with as_user(ids), Folder.own(target) as folder:
        try:
            copy(code, target, None)
        except LinkRefused as error:
            raise Failure(f"the artifact can't be copied: {error}", "version") from None
        for name in _path_files(folder):
            with folder.read(name) as file:
                text = file.read()
            with os.fdopen(folder.open(name, os.O_WRONLY | os.O_TRUNC), "wb") as file:
                file.write(text.replace(built_in, os.fsencode(target)))


def _path_files(folder: Folder) -> list[str]:
    """Return the files that may name the folder in which the packages were installed."""
    with contextlib.suppress(FileNotFoundError, NotADirectoryError, LinkRefused):
        return [
            entry.name
            for entry in folder.walk("packages/lib", enters=lambda entry: entry.name.count("/") < 4)
            if Path(entry.name).match("packages/lib/*/site-packages/*")
            and stat.S_ISREG(entry.status.st_mode)
            and (entry.base.endswith(".pth") or "editable" in entry.base)
        ]
    return []


@contextlib.contextmanager
def entered(folder: Path | None, ids: Mapping[str, Any] | None) -> Iterator[str | None]:
    """Yield a `cwd` for a user's process, after opening the folder with that user's rights.

    Given the plain path, `subprocess` would follow the user's links as root.
    """
    if folder is None or ids is None:
        yield None if folder is None else str(folder)
        return
    with as_user(ids):
        opened = Folder.own(folder)
    with opened:
        yield f"/proc/self/fd/{opened.fd}"


@contextlib.contextmanager
def as_user(ids: Mapping[str, Any] | None) -> Iterator[None]:
    """Drop to a replica's rights, for work in a folder where its user may have put links."""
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


def _copy_file(old: BinaryIO, new: BinaryIO) -> None:
    try:
        fcntl.ioctl(new, _FICLONE, old.fileno())
    except OSError:
        shutil.copyfileobj(old, new, 1 << 20)
        new.flush()


def size_of(folder: Path, *, unshared: bool = False) -> int:
    """Return a folder's disk usage. `unshared` excludes files with a hard link elsewhere."""
    total = 0
    links: Counter[tuple[int, int]] = Counter()
    with contextlib.suppress(OSError), Folder.own(folder) as opened:
        # Errors are ignored, since uv may be at work in it.
        for _, status, _, _ in opened.walk(crosses_mounts=False, on_error=lambda *_: None):
            if status.st_nlink > 1 and stat.S_ISREG(status.st_mode):
                links[status.st_dev, status.st_ino] += 1
                if links[status.st_dev, status.st_ino] != (status.st_nlink if unshared else 1):
                    continue
            total += status.st_blocks * 512
    return total


def measure(folders: list[str], *, unshared: bool = True) -> list[int]:
    """Return the disk space of each folder; by default only what deleting it would free."""
    return [size_of(Path(folder), unshared=unshared) for folder in folders]


def sweep(trash: str, *, must_sync: bool) -> None:
    """Delete a folder's contents. With `must_sync`, also sync its file system."""
    for path in Path(trash).iterdir():
        with contextlib.suppress(OSError):  # What is left gets another try next time.
            delete_tree(path)
    if must_sync:
        sync_file_system(trash)

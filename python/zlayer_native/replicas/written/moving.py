"""Moves files between folders that replicas can change. Everything blocks, and follows no link."""

import contextlib
import errno
import os
import shutil
import stat
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import BinaryIO

from zlayer_native.replicas.storage.volume_store import sync_file_system
from zlayer_native.replicas.written import sqlite_files
from zlayer_native.system.files.folders import Folder

#: The errors that say that one file does not fit into the target, or is not its owner's to move.
_UNMOVABLE = (errno.EACCES, errno.EINVAL, errno.EISDIR, errno.ELOOP, errno.ENOTDIR)


def status_of(root: Folder, name: str) -> os.stat_result | None:
    """Return the status of a name; None if there is nothing of that name."""
    try:
        return root.status(name)
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            raise
        return None


def make_folders(root: Folder, name: str) -> None:
    """Create a folder and its parents. They get the owner of `root`."""
    path = PurePosixPath(name)
    for folder in (*reversed(path.parents), path):
        with root.at(str(folder)) as (parent, base), contextlib.suppress(FileExistsError):
            os.mkdir(base, 0o755, dir_fd=parent)
            with root.folder(str(folder)) as made:
                _give(made.fd, root)


@contextlib.contextmanager
def replacing(root: Folder, name: str) -> Iterator[str]:
    """Yield a free name beside `name`, whose file replaces `name` after the block."""
    path = PurePosixPath(name)
    make_folders(root, str(path.parent))
    temporary = path.with_name(f".zlayer-{os.urandom(8).hex()}")
    with root.at(name) as (parent, base):
        try:
            yield str(temporary)
            os.rename(temporary.name, base, src_dir_fd=parent, dst_dir_fd=parent)
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(temporary.name, dir_fd=parent)


class Transfer:
    """Moves files in two steps, so that a crash never separates a database from its WAL.

    `add` makes a file appear in the target, and `finish` removes the files from the source.
    """

    def __init__(self, source: Folder, target: Folder) -> None:
        self._source, self._target = source, target
        self._added: list[str] = []

    def add(self, name: str) -> bool:
        """Put a link, or a file with its journals, into the target; False if it can't be there."""
        companions = [name + suffix for suffix in sqlite_files.COMPANIONS]
        is_database = sqlite_files.is_database(self._source, name)
        try:
            for companion in companions if is_database else ():
                if companion.endswith(sqlite_files.JOURNALS) and status_of(self._source, companion):
                    self._place_file(companion)
                else:  # SQLite would apply another database's journal to this one.
                    self._target.delete(companion)
            self._place(name)
        except OSError as error:
            if error.errno not in _UNMOVABLE:
                raise
            return False
        self._added += [name, *companions] if is_database else [name]
        return True

    def finish(self) -> None:
        """Make the added files durable, and then remove them from the source."""
        if self._added:
            sync_file_system(f"/proc/self/fd/{self._target.fd}")
        for name in self._added:
            self._source.delete(name)

    def _place(self, name: str) -> None:
        if stat.S_ISLNK(self._source.status(name).st_mode):
            self._place_symlink(name)
        else:
            self._place_file(name)

    def _place_symlink(self, name: str) -> None:
        with replacing(self._target, name) as temporary, self._target.at(temporary) as place:
            parent, base = place
            os.symlink(self._source.target(name), base, dir_fd=parent)
            made = os.open(base, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
            try:
                status = os.fstat(made)  # A replica may have put something else in its place.
                if stat.S_ISLNK(status.st_mode) and status.st_nlink == 1:
                    _give(made, self._target)
            finally:
                os.close(made)

    def _place_file(self, name: str) -> None:
        with self._source.read(name) as file, replacing(self._target, name) as temporary:
            status = os.fstat(file.fileno())
            if status.st_nlink == 1 and self._link(file, temporary):
                _give(file.fileno(), self._target)
                return
            # A file with further names may be anyone's, such as a large one in the cache.
            is_own = status.st_nlink == 1 or status.st_uid == self._source.status().st_uid
            if not (is_own or status.st_mode & stat.S_IROTH):
                raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), name)
            with self._target.create(temporary) as copy:
                shutil.copyfileobj(file, copy, 1 << 20)
                copy.flush()
                os.fchmod(copy.fileno(), status.st_mode & 0o777 | stat.S_IWUSR)
                os.utime(copy.fileno(), ns=(status.st_atime_ns, status.st_mtime_ns))
                _give(copy.fileno(), self._target)

    def _link(self, file: BinaryIO, name: str) -> bool:
        with self._target.at(name) as (parent, base):
            try:
                os.link(f"/proc/self/fd/{file.fileno()}", base, dst_dir_fd=parent)
            except OSError as error:
                if error.errno not in (errno.EXDEV, errno.EPERM, errno.EOPNOTSUPP):
                    raise
                return False
        return True


def _give(descriptor: int, root: Folder) -> None:
    """Give an open file, folder or link to the owner of `root`."""
    if os.geteuid() == 0:
        owner = os.fstat(root.fd)
        os.chown(f"/proc/self/fd/{descriptor}", owner.st_uid, owner.st_gid)

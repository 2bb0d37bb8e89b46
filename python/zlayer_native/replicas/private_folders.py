"""Folders for the private files of replicas, in memory where the machine allows it.

    work/<kind>  ->  /run/zlayer-XXXXXXXX/    the worker's; others may only pass through
                         <fence>/             for the replica's user alone
                             files/           for all users of its image, which mounts it

The link lets the next worker process find the folders: replicas outlive the daemon.
"""

import asyncio
import contextlib
import os
import stat
import tempfile
import threading
from collections.abc import Iterator, Mapping, Set
from pathlib import Path

from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.deferred_deletions import delete_or_defer
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead
from zlayer_native.replicas.workdir import has_mount, let_users_through, private_link
from zlayer_native.system.files.deletion import delete_tree
from zlayer_native.system.files.mount_points import read_mounts
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn

_PREFIX = "zlayer-"
_MEMORY_TYPES = ("tmpfs", "ramfs")
#: Seconds that a stopping daemon waits for folders to be removed. The next process does the rest.
_CLOSE_SECS = 10.0

_log = get_logger(__name__)


class PrivateFolders:
    """One folder for each replica, from its start until it has ended.

    Args:
        folder: the guard's folder. Without memory-backed storage, the files are kept below it.
        kind: name of the link, such as `files`.
        data_dir: the outermost ancestor of `folder` whose mode may be changed.
    """

    def __init__(self, folder: Path, kind: str, data_dir: Path | None = None) -> None:
        self._folder, self._data_dir = folder.absolute(), (data_dir or folder).absolute()
        self._link = private_link(self._folder, kind)
        #: Whether we have scanned for folders left by an earlier process.
        self._has_scanned = False
        #: Fences whose folders must be kept.
        self._wanted: set[int] = set()
        #: The fences in `_wanted` that have a folder.
        self._fences: set[int] = set()
        #: Folders that were set aside, and that a thread is deleting.
        self._deleting: set[Path] = set()
        self._removals: set[asyncio.Task[None]] = set()
        #: Held while replica folders or their parent are created, renamed or removed, but not for
        #: changes inside a replica's folder.
        self._lock = threading.Lock()

    def write(
        self, fence: int, files: Mapping[str, bytes], ids: Ids | None, modes: Mapping[str, int] = {}
    ) -> Path:
        """Make a replica's folder with these files, which only its user can read. Blocks.

        A file is read-only, unless `modes` has its name.

        Raises:
            OSError: the files can't be written.
        """
        if (root := self._root()) is not None:
            delete_tree(root / str(fence))
        with self._lock:
            path = (self._root() or self._make_root()) / str(fence)
            self._fences.add(fence)
            self._wanted.add(fence)
            # The folder changes owner last, so that its user can't plant a link in it.
            path.mkdir(mode=0o700)
        for name, content in files.items():
            with open(path / name, "xb", opener=_open_read_only) as file:
                file.write(content)
                if name in modes:
                    os.fchmod(file.fileno(), modes[name])
                if ids is not None:
                    os.fchown(file.fileno(), ids.uid, ids.gid)
        if ids is not None:
            os.chown(path, ids.uid, ids.gid)
            if path.is_relative_to(self._folder):
                let_users_through(self._folder, self._data_dir, always=True)
        return path

    def write_for_image(
        self, fence: int, files: Mapping[str, bytes], modes: Mapping[str, int] = {}
    ) -> Path:
        """Create a folder that any user in an image can read, but no other host user. Blocks."""
        path = self.write(fence, {}, None) / "files"
        path.mkdir()
        path.chmod(0o755)
        for name, content in files.items():
            (path / name).write_bytes(content)
            (path / name).chmod(modes.get(name, 0o444))
        return path

    def fences(self) -> set[int]:
        """Return the replicas that have a folder, including those of an earlier process."""
        root = self._root()
        names = [] if root is None else [path.name for path in root.iterdir()]
        return {int(name) for name in names if name.isdecimal()}

    def replace(self, fence: int, name: str, content: bytes) -> None:
        """Replace a file of a running replica atomically.

        Raises:
            OSError: the file can't be written, or the replica has no folder.
        """
        if (root := self._root()) is None:
            raise FileNotFoundError(f"{self._link}: the replica's private folder no longer exists")
        folder = root / str(fence)
        owner = folder.lstat()
        # The replica can write here, so neither creating nor renaming the file may follow a link.
        descriptor, temporary = tempfile.mkstemp(prefix=".", dir=folder)
        try:
            with os.fdopen(descriptor, "wb") as file:
                file.write(content)
                os.fchmod(descriptor, 0o400)
                if owner.st_uid != os.geteuid():
                    os.fchown(descriptor, owner.st_uid, owner.st_gid)
            Path(temporary).replace(folder / name)
        finally:
            Path(temporary).unlink(missing_ok=True)

    def replace_all(self, name: str, content: bytes) -> int:
        """Replace a file for each replica that has it, and return how many do. Blocks."""
        root = self._root()
        # This check never raises, so a replica that has closed its folder affects no others.
        fences = [fence for fence in self.fences() if os.path.lexists(f"{root}/{fence}/{name}")]
        for fence in fences:
            try:
                self.replace(fence, name, content)
            except FileNotFoundError, IsADirectoryError, PermissionError:
                continue  # The replica has ended, or has changed its own folder.
        return len(fences)

    def is_on_disk(self, path: Path) -> bool:
        """Whether a folder that `write` returned is not in memory."""
        return not _is_in_memory(path)

    def keep_only(self, fences: Set[int]) -> None:
        """Remove the folders of all other replicas, in the background: they may be large."""

        async def remove() -> None:
            try:
                await Bulkhead("").call("deleting private files", self._sweep, secs=BULK_SECS)
            except OSError:  # No thread is available; try again on the next call.
                self._has_scanned = False

        self._wanted = {*fences}
        if (ended := self._fences - self._wanted) or not self._has_scanned:
            self._fences -= ended
            self._has_scanned = True
            self._removals.add(removal := spawn(remove(), "zlayer-private-files"))
            removal.add_done_callback(self._removals.discard)

    async def wait_for_removals(self) -> None:
        """Wait a limited time for the removals that `keep_only` has started."""
        if self._removals:
            await asyncio.wait(self._removals, timeout=_CLOSE_SECS)

    def _sweep(self) -> None:
        with _warn_on_error():
            for path in self._set_aside():
                with _warn_on_error():
                    delete_or_defer(self._folder, path)
                self._deleting.discard(path)
            with self._lock:
                if (root := self._root()) is not None and not any(root.iterdir()):
                    root.rmdir()
                    self._link.unlink()

    def _set_aside(self) -> list[Path]:
        """Rename the unwanted folders to names that no replica will get, and return the new paths.

        One that contains a mount keeps its name, by which an administrator knows the mount.
        """
        with self._lock:
            root = self._root()
            unwanted = []
            for path in {*(root.iterdir() if root else ())} - self._deleting:
                if path.name.isdecimal() and int(path.name) in self._wanted:
                    self._fences.add(int(path.name))
                elif path.name.startswith(".") or has_mount(path):
                    unwanted.append(path)
                else:
                    with _warn_on_error(), contextlib.suppress(FileNotFoundError):
                        unwanted.append(path.rename(path.with_name(f".{os.urandom(8).hex()}")))
            self._deleting.update(unwanted)
            return unwanted

    def _root(self) -> Path | None:
        """Return the parent of the replicas' folders, if it exists and belongs to this user.

        After a reboot, the link's target may be gone, or another user may have created that path.
        """
        try:
            root = self._link.readlink()
            status = root.lstat()
        except OSError:
            return None
        is_ours = stat.S_ISDIR(status.st_mode) and status.st_uid == os.geteuid()
        return root if is_ours and root.name.startswith(_PREFIX) else None

    def _make_root(self) -> Path:
        for folder in (self._folder, self._link.parent):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        # /run comes first: logind may clear a user's files from /dev/shm at logout.
        places = ("/run", "/dev/shm", os.environ.get("XDG_RUNTIME_DIR", ""))  # noqa: S108
        for place in (
            Path(candidate) for candidate in places if candidate and _is_in_memory(Path(candidate))
        ):
            with contextlib.suppress(OSError):
                root = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=place))
                break
        else:
            root = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=self._link.parent))
        root.chmod(0o711)
        self._link.unlink(missing_ok=True)
        self._link.symlink_to(root)
        return root


@contextlib.contextmanager
def _warn_on_error() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        _log.warning("the files of an ended replica can't be removed", why=str(error))


def _open_read_only(path: str, flags: int) -> int:
    return os.open(path, flags, 0o400)


def _is_in_memory(path: Path) -> bool:
    """Whether the file system of a path keeps its files in memory."""
    try:
        device = path.stat().st_dev
    except OSError:
        return False
    numbers = f"{os.major(device)}:{os.minor(device)}"
    return any(mount.device == numbers and mount.kind in _MEMORY_TYPES for mount in read_mounts())

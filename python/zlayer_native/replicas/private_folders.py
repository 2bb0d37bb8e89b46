"""Folders for the private files of replicas, in memory where the machine allows it.

    work/<kind>  ->  /run/zlayer-XXXXXXXX/    the worker's; others may only pass through
                         <fence>/             for the replica's user alone
                             files/           for all users of its image, which mounts it

The link lets the next worker process find the folders: replicas outlive the daemon.
"""

from __future__ import annotations

import contextlib
import os
import re
import stat
import tempfile
import threading
from collections.abc import Mapping, Set
from pathlib import Path

from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.workdir import delete_tree, let_users_through, private_link
from zlayer_native.system.log import get_logger

_PREFIX = "zlayer-"
_MEMORY_TYPES = ("tmpfs", "ramfs")

_log = get_logger(__name__)


class PrivateFolders:
    """One folder for each replica, from its start until it has ended.

    Args:
        folder: of the guard. Without memory-backed storage, the files are kept below it.
        kind: name of the link, such as `files`.
        data_dir: the outermost folder around `folder` whose mode may be changed.
    """

    def __init__(self, folder: Path, kind: str, data_dir: Path | None = None) -> None:
        self._folder, self._data_dir = folder.absolute(), (data_dir or folder).absolute()
        self._link = private_link(self._folder, kind)
        #: Fences that may have a folder; None until those of an earlier process are known.
        self._fences: set[int] | None = None
        self._lock = threading.Lock()

    def write(self, fence: int, files: Mapping[str, bytes], ids: Ids | None) -> Path:
        """Make a replica's folder with these files, which only its user can read. Blocks.

        Raises:
            OSError: the files can't be written.
        """
        with self._lock:
            path = (self._root() or self._make_root()) / str(fence)
            if self._fences is not None:
                self._fences.add(fence)
            delete_tree(path)
            # The folder is handed over last: its user can't put a link in the way.
            path.mkdir(mode=0o700)
            for name, content in files.items():
                with open(path / name, "xb", opener=_read_only) as file:
                    file.write(content)
                    if ids is not None:
                        os.fchown(file.fileno(), ids.uid, ids.gid)
            if ids is not None:
                os.chown(path, ids.uid, ids.gid)
                if path.is_relative_to(self._folder):
                    let_users_through(self._folder, self._data_dir, always=True)
            return path

    def write_for_image(self, fence: int, files: Mapping[str, bytes]) -> Path:
        """Make a folder that all users of an image can read, and no other of the host. Blocks."""
        (path := self.write(fence, {}, None) / "files").mkdir()
        path.chmod(0o755)
        for name, content in files.items():
            (path / name).write_bytes(content)
            (path / name).chmod(0o444)
        return path

    def fences(self) -> set[int]:
        """Return the replicas that have a folder, including those of an earlier process."""
        with self._lock:
            root = self._root()
            names = [] if root is None else [path.name for path in root.iterdir()]
        return {int(name) for name in names if name.isdecimal()}

    def replace(self, fence: int, name: str, content: bytes) -> None:
        """Replace a file of a running replica atomically.

        Raises:
            OSError: the file can't be written, or the replica has no folder.
        """
        with self._lock:
            if (root := self._root()) is None:
                raise FileNotFoundError(
                    f"{self._link}: the replica's private folder no longer exists"
                )
            folder = root / str(fence)
            owner = folder.lstat()
            # The replica can write here: neither the new file nor the rename follows a link.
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

    def is_on_disk(self, path: Path) -> bool:
        """Whether a folder that `write` returned is not in memory."""
        return not _is_in_memory(path)

    def keep_only(self, fences: Set[int]) -> None:
        """Remove the folders of all other replicas. Costs nothing if there are none."""
        with self._lock:
            if self._fences is not None and self._fences <= fences:
                return
            try:
                self._fences = self._sweep(fences)
            except OSError as error:
                self._fences = set()
                _warn(error)

    def _sweep(self, fences: Set[int]) -> set[int]:
        if (root := self._root()) is None:
            return set()
        found = {int(path.name) for path in root.iterdir() if path.name.isdecimal()}
        for fence in found - fences:
            try:
                delete_tree(root / str(fence))
            except OSError as error:
                _warn(error)
        if not (kept := found & fences):
            delete_tree(root)
            self._link.unlink()
        return set(kept)

    def _root(self) -> Path | None:
        """Return the folder that the link names. After a reboot it is gone, or someone else's."""
        try:
            root = self._link.readlink()
            found = root.lstat()
        except OSError:
            return None
        is_own = stat.S_ISDIR(found.st_mode) and found.st_uid == os.geteuid()
        return root if is_own and root.name.startswith(_PREFIX) else None

    def _make_root(self) -> Path:
        for folder in (self._folder, self._link.parent):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        # /run comes first: logind may clear a user's files from /dev/shm at logout.
        places = ("/run", "/dev/shm", os.environ.get("XDG_RUNTIME_DIR", ""))  # noqa: S108
        for place in (Path(one) for one in places if one and _is_in_memory(Path(one))):
            with contextlib.suppress(OSError):
                root = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=place))
                break
        else:
            root = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=self._link.parent))
        root.chmod(0o711)
        self._link.unlink(missing_ok=True)
        self._link.symlink_to(root)
        return root


def _warn(error: OSError) -> None:
    _log.warning("the files of an ended replica can't be removed", why=str(error))


def _read_only(path: str, flags: int) -> int:
    return os.open(path, flags, 0o400)


def _is_in_memory(path: Path) -> bool:
    """Whether the file system of a path keeps its files in memory."""
    try:
        device = path.stat().st_dev
        mounts = Path("/proc/self/mountinfo").read_text(errors="replace")
    except OSError:
        return False
    line = rf"^\d+ \d+ {os.major(device)}:{os.minor(device)} .* - (\S+) "
    found = re.search(line, mounts, re.MULTILINE)
    return found is not None and found[1] in _MEMORY_TYPES

"""The copies of named volumes on this machine, and their identities. All functions block.

    work/volumes/SERVICE.SLOT/NAME/                the data
                              .NAME.id             its id, and whether a move has superseded it
                              .NAME.in-image       an image uses it, so others may have rights in it
                              .NAME.staged-ID/     a whole copy that the cluster may switch to
                              .NAME.partial-ID/    a copy that is being received or seeded
                              .removed-*/          data that is being deleted

Each change is a rename, ordered so that a crash never leaves an id beside the wrong data.
"""

import contextlib
import errno
import json
import os
import re
import stat
import threading
import weakref
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple, TypedDict
lazy import ctypes

from zlayer_native.model.generated.session import DiskVolume
from zlayer_native.replicas.deferred_deletions import delete_or_defer
from zlayer_native.replicas.workdir import has_mount, volumes_folder
from zlayer_native.system.files import presence
from zlayer_native.system.files.state_files import read_state

_SLOT = r"(\w[\w.-]*)\.(\d{1,10})"
_NAME = re.compile(rf"({_SLOT})\.([\w-]+)", re.ASCII)
_ENTRY = re.compile(r"(\w[\w-]*)|\.([\w-]+)\.(staged|partial)-(\d{1,18})", re.ASCII)
_REMOVED = ".removed-"
_IN_IMAGE = ".in-image"
#: An extended attribute set on a volume's folder, if the file system supports them.
_TAG = "user.zlayer.volume"

#: One lock per path rather than a global one, since a volume may be a mount that hangs.
_locks: weakref.WeakValueDictionary[Path, threading.RLock] = weakref.WeakValueDictionary()
_locks_guard = threading.Lock()


def _path_lock(path: Path) -> threading.RLock:
    with _locks_guard:
        return _locks.setdefault(path, threading.RLock())


def claim_of(slot: str) -> str:
    """Return the `Bulkhead`'s claim for changing the volumes of `SERVICE.SLOT`."""
    return f"volumes of {slot}"


class _StoredIdentity(TypedDict):
    id: int
    superseded_at: int | None


class Identity(NamedTuple):
    """The identity that is stored beside a volume's data."""

    id: int
    #: Set if the volume was the source of a move to another node: the slot's number of failed moves
    #: at that time.
    superseded_at: int | None = None

    def is_stale(self, failed_moves: int) -> bool:
        """Return whether a move to another node may have completed, outdating this copy."""
        return self.superseded_at is not None and self.superseded_at >= failed_moves


class StoredVolume:
    """The location of one volume on this machine, whether or not it has data.

    Args:
        folder: the guard's folder.
        name: `SERVICE.SLOT.NAME`, with the qualified name of the service.

    Raises:
        ValueError: the name is malformed.
    """

    def __init__(self, folder: Path, name: str) -> None:
        if not (parts := _NAME.fullmatch(name)):
            raise ValueError(name)
        self.path = volumes_folder(folder) / parts[1] / parts[4]
        #: Held while the identity of any volume in this slot is read or changed, by a start, a
        #: stream or a scan.
        self.changing = _path_lock(self.path.parent)
        self._id_file = self.path.with_name(f".{parts[4]}.id")
        #: A file that says whether the volume was a mounted `disk` or a plain `folder` when last
        #: used. It is outside `work/`, so it remains if `work/` is not mounted.
        self._record = folder / "volumes-made" / name
        #: A marker file: the volume's folder was given the attribute `_TAG`, which an empty
        #: replacement folder would lack.
        self._tagged = self._id_file.with_suffix(".tagged")
        self._in_image = self._id_file.with_suffix(_IN_IMAGE)

    def copy(self, kind: str, number: int) -> Path:
        """Return the path of a `staged` or `partial` copy."""
        return self.path.with_name(f".{self.path.name}.{kind}-{int(number)}")

    def new_copy(self) -> Path:
        """Return the path of a partial copy that nothing else uses."""
        return self.copy("partial", int.from_bytes(os.urandom(6)))

    def loss(self) -> str | None:
        """Return what a volume that was once used here has lost: its `folder` or its `disk`."""
        if not presence.exists(self._record):
            return None
        kind = "folder" if self._record.read_bytes() in (b"folder", b"") else "disk"
        if not presence.is_dir(self.path):
            return kind
        # A folder with files may be a copy that an administrator has put there.
        if not self._is_empty():
            return None
        is_replaced = presence.exists(self._tagged) and _TAG not in os.listxattr(self.path)
        return kind if is_replaced or (kind == "disk" and not self.is_mounted()) else None

    def is_mounted(self) -> bool:
        """Return whether a file system is mounted at or below the volume."""
        return has_mount(self.path.resolve())

    def _is_empty(self) -> bool:
        with os.scandir(self.path) as entries:
            return all(entry.name == "lost+found" for entry in entries)

    def identity(self) -> Identity | None:
        """Return the identity of the volume's data, creating one if needed; None without data."""
        with self.changing:
            if not presence.is_dir(self.path) or self.loss():
                return None
            if stored := read_state(self._id_file, _StoredIdentity):
                identity = Identity(stored["id"], stored["superseded_at"])
                if 0 <= identity.id < 1 << 64 and 0 <= (identity.superseded_at or 0) < 1 << 32:
                    return identity
            if not presence.exists(self._record) and self._is_empty():
                return None  # An administrator has created the empty folder in advance.
            new = Identity(int.from_bytes(os.urandom(6)) + 1)
            self.mark(new)
            return new

    def mark(self, identity: Identity) -> None:
        """Write the volume's identity durably.

        An existing one can be updated even on a full disk.
        """
        with self.changing:
            new = self._id_file.with_suffix(".new")
            new.unlink(missing_ok=True)
            try:
                with new.open("x") as file:
                    os.fchmod(file.fileno(), 0o600)
                    json.dump(identity._asdict(), file)
                    file.flush()
                    os.fsync(file.fileno())
                new.replace(self._id_file)
            except OSError as error:
                new.unlink(missing_ok=True)
                if error.errno not in (errno.ENOSPC, errno.EDQUOT) or not presence.exists(
                    self._id_file
                ):
                    raise
                self._overwrite(identity)
            sync_folder(self.path.parent)

    def _overwrite(self, identity: Identity) -> None:
        """Overwrite the id file in place, which needs no new block. A single sector is atomic."""
        # Without spaces, the JSON is no longer than the text that it replaces.
        text = json.dumps(identity._asdict(), separators=(",", ":")).encode()
        with os.fdopen(os.open(self._id_file, os.O_WRONLY | os.O_NOFOLLOW), "wb") as file:
            file.write(text.ljust(os.fstat(file.fileno()).st_size))
            file.flush()
            os.fsync(file.fileno())

    def make_parents(self) -> None:
        """Create the parent folders. The slot's folder is closed to other accounts at first."""
        self.path.parents[2].mkdir(0o700, parents=True, exist_ok=True)
        for parent in (self.path.parents[1], self.path.parent):
            if not presence.is_dir(parent):
                parent.mkdir(0o700, exist_ok=True)
                sync_folder(parent.parent)
        self.path.parents[1].chmod(0o711)

    def close_parent(self) -> None:
        """Keep other accounts out of the slot's folder. A container gets its volumes by mounts."""
        self.path.parent.chmod(0o700)

    def note_image(self, *, is_shared: bool) -> None:
        """Record that an image uses the volume, if it is shared or its slot's folder is private."""
        if is_shared or not self.path.parent.stat().st_mode & 0o077:
            self._in_image.touch(0o600)

    def is_in_image(self) -> bool:
        """Return whether the volume still has the permissions that a replica in an image left."""
        return presence.exists(self._in_image)

    def open_parent(self, gid: int | None = None) -> None:
        """Let the members of a group pass through the slot's folder, or else all accounts.

        Volumes that an image has used are made private first, since their modes may be open.
        """
        for note in presence.matching(self.path.parent, f".*{_IN_IMAGE}"):
            with contextlib.suppress(FileNotFoundError):
                note.with_name(note.stem[1:]).chmod(0o700)
            note.unlink()
        if gid is not None:
            os.chown(self.path.parent, -1, gid)
        self.path.parent.chmod(0o711 if gid is None else 0o710)

    def make(self, number: int | None, first_data: Path | None = None) -> None:
        """Create its folder with this id. If the id is None, the next `identity` call assigns one.

        If `first_data` is given, that complete copy becomes the folder.
        """
        with self.changing:
            self.make_parents()
            if number is not None:
                self.mark(Identity(number))
            if first_data is not None:
                first_data.rename(self.path)
            self.path.mkdir(0o700, exist_ok=True)
            sync_folder(self.path.parent)
            self.note_use()

    def accepts_first_files(self) -> bool:
        """Return whether the volume is an empty, ordinary folder that only containers can reach."""
        if presence.is_symlink(self.path) or not presence.is_dir(self.path) or not self._is_empty():
            return False
        return not (self.path.parent.stat().st_mode & 0o077 or self.is_mounted())

    def add_first_files(self, copy: Path) -> None:
        """Move the entries of a complete copy into the volume, if that is still empty.

        The folder itself must stay, because running replicas have it mounted. A rename follows no
        link that they may put there.
        """
        with self.changing:
            entries = [*copy.iterdir()] if presence.is_dir(copy) else []
            if not (entries and self.accepts_first_files()):
                return
            if self.path.stat().st_uid == 0:  # Never take it from the user of another image.
                status = copy.stat()
                os.chown(self.path, status.st_uid, status.st_gid)
                self.path.chmod(stat.S_IMODE(status.st_mode))
            for entry in entries:
                if not presence.lexists(self.path / entry.name):
                    entry.rename(self.path / entry.name)
            sync_folder(self.path)

    def note_use(self) -> None:
        """Record whether the volume is a mounted disk or a folder, and tag it.

        This way, a bare mount point or a new disk isn't mistaken for the volume later.
        """
        kind = "disk" if self.is_mounted() else "folder"
        if not presence.exists(self._record) or self._record.read_bytes() != kind.encode():
            self._record.parent.mkdir(0o700, exist_ok=True)
            self._record.write_text(kind)
        try:
            os.setxattr(self.path, _TAG, b"")
        except OSError:
            self._tagged.unlink(missing_ok=True)
        else:
            self._tagged.touch(0o600)

    def activate(self, number: int) -> None:
        """Replace the data with the staged copy that has this id, if there is one."""
        with self.changing:
            if presence.is_dir(staged := self.copy("staged", number)):
                self.set_aside()
                self.mark(Identity(number))
                staged.rename(self.path)
                sync_folder(self.path.parent)
                self.note_use()

    def rename(self, other: StoredVolume) -> None:
        """Move its data to the volume of another slot, which has none on this machine."""
        first, second = sorted((self, other), key=lambda volume: volume.path)
        with first.changing, second.changing:
            if (identity := self.identity()) is not None:
                other.make_parents()
                other.mark(identity)
                self.path.rename(other.path)
                sync_folder(other.path.parent)
                other.note_use()
                self.set_aside()

    def set_aside(self, staged: int | None = None) -> None:
        """Atomically rename its data, or a staged copy, for `sweep` to delete."""
        with self.changing:
            path = self.path if staged is None else self.copy("staged", staged)
            with contextlib.suppress(FileNotFoundError):
                path.rename(path.with_name(f"{_REMOVED}{os.urandom(8).hex()}"))
                sync_folder(path.parent)
            if staged is None:
                for file in (self._id_file, self._tagged, self._in_image, self._record):
                    file.unlink(missing_ok=True)


def sync_folder(path: Path) -> None:
    """Make the names in a folder durable."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def sync_file_system(path: str | Path) -> None:
    """Make everything on the file system of a folder durable."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(path))
    finally:
        os.close(descriptor)


def slot_folders(folder: Path) -> list[Path]:
    """Return the folders of the slots that have volumes, without opening any of them."""
    return [
        slot
        for slot in sorted(presence.matching(volumes_folder(folder), "*"))
        if re.fullmatch(_SLOT, slot.name, re.ASCII) and int(slot.suffix[1:]) < 1 << 32
    ]


def _entries(folder: Path, slots: Collection[Path] | None) -> Iterator[Path]:
    for slot in slot_folders(folder) if slots is None else slots:
        with contextlib.suppress(OSError):
            yield from sorted(slot.iterdir())


def scan(folder: Path, slots: Collection[Path] | None = None) -> list[DiskVolume]:
    """Return the complete, readable copies in these slots' folders, or in all if None."""
    copies: list[DiskVolume] = []
    for path in _entries(folder, slots):
        if not (entry := _ENTRY.fullmatch(path.name)) or entry[3] == "partial":
            continue
        service, _, slot = path.parent.name.rpartition(".")
        copy: DiskVolume = {
            "service": service,
            "slot": int(slot),
            "name": entry[1] or entry[2],
            "id": int(entry[4] or 0),
        }
        if entry[3]:
            copies.append({**copy, "is_staged": True})
            continue
        with contextlib.suppress(OSError):
            if identity := StoredVolume(folder, f"{path.parent.name}.{path.name}").identity():
                copy["id"] = identity.id
                if identity.superseded_at is not None:
                    copy["superseded_at"] = identity.superseded_at
                copies.append(copy)
    return copies


def rubbish(
    folder: Path, receiving: Collection[Path], slots: Collection[Path] | None = None
) -> list[Path]:
    """Return what was set aside, and the partial copies that are not being received."""
    return [
        path
        for path in _entries(folder, slots)
        if path.name.startswith(_REMOVED)
        or (
            (entry := _ENTRY.fullmatch(path.name))
            and entry[3] == "partial"
            and path not in receiving
        )
    ]


def sweep(paths: Collection[Path]) -> None:
    """Delete these paths, and any slot folders that are then empty."""
    for path in paths:
        with _path_lock(path):  # A stream and the worker itself may both try to delete it.
            delete_or_defer(path.parents[3], path)  # It is in `work/volumes/SERVICE.SLOT`.
        remove_empty_slot(path.parent)


def remove_empty_slot(slot: Path) -> None:
    """Remove the folder of a slot, unless something is in it."""
    with _path_lock(slot), contextlib.suppress(OSError):
        slot.rmdir()

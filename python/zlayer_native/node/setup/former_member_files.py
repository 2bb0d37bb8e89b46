"""Moves a former member's files into a subfolder, since the folder may be a mount point."""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from zlayer_native.node.setup.links import ensure_folder, without_links
from zlayer_native.node.setup.state import keys_folder
from zlayer_native.node.setup.target import Rejoin, Target
from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import Folder
from zlayer_native.system.files.modes import SET_ASIDE
from zlayer_native.system.files.private_files import sync_dir

#: Sort keys for the move. Identity files go first, so that the machine stops being a member.
#: `control` and `key.pem` go last, so that their presence reveals an interrupted move.
_ORDER = {"cluster": -1, "worker": -1, "cert.pem": -1, "control": 1, "key.pem": 1}


@dataclass(frozen=True)
class SetAside:
    """A move of a folder's contents to `place`, a subfolder of it."""

    place: Path

    def run(self) -> None:
        """Move the files."""
        with Folder(without_links(self.place.parent)) as folder:
            owner = folder.status()
            ensure_folder(without_links(self.place), 0o700, (owner.st_uid, owner.st_gid))
            with folder.folder(self.place.name) as aside:
                for name in _names_to_move(folder):
                    os.rename(name, name, src_dir_fd=folder.fd, dst_dir_fd=aside.fd)
        sync_dir(self.place)
        sync_dir(self.place.parent)

    def undo(self) -> None:
        """Move the files back, replacing any that a refused join has created."""
        with Folder(without_links(self.place.parent)) as folder:
            with folder.folder(self.place.name) as aside:
                for name in reversed(_names_to_move(aside)):
                    folder.delete(name)
                    os.rename(name, name, src_dir_fd=aside.fd, dst_dir_fd=folder.fd)
            with contextlib.suppress(OSError):
                os.rmdir(self.place.name, dir_fd=folder.fd)
        sync_dir(self.place.parent)


def _names_to_move(folder: Folder) -> list[str]:
    names = (name for name in folder.names() if not name.startswith((SET_ASIDE, ".", "lost+found")))
    return sorted(names, key=lambda name: _ORDER.get(name, 0))


def moves_of(target: Target) -> list[SetAside]:
    """Return the moves that are needed before the daemon can join."""
    name = f"{SET_ASIDE}{datetime.now(UTC):%Y%m%d-%H%M%S}"
    return [SetAside(folder / name) for folder in _folders(target) if target.must_join]


def _folders(target: Target) -> Iterator[Path]:
    data_dir, keys = target.config.data_dir, keys_folder(target.config)
    if target.daemon.role == "worker" and target.rejoin is not Rejoin.EMPTY:
        if target.rejoin or presence.exists(keys / "key.pem"):
            yield keys
    elif target.rejoin or presence.exists(data_dir / "control"):
        if presence.exists(keys) and not keys.is_relative_to(data_dir):
            yield keys
        yield data_dir

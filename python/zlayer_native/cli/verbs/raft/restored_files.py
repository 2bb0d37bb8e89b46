"""Gives the files that a restore writes to the server's account, or deletes them if it fails."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from zlayer_native.cli.verbs.raft.stopped_server import StoppedServer
from zlayer_native.errors import ConfigError
from zlayer_native.node.setup import links
from zlayer_native.node.setup.daemon import account, installed
from zlayer_native.node.setup.folders import data_dir_of
from zlayer_native.system.files import presence
from zlayer_native.system.files import private_files as files
from zlayer_native.system.files.folders import Folder

#: What a restore writes into a data folder. Anything else there, such as volumes, is left alone.
_ENTRIES = ("control", "artifacts", "admin.token", "api-tokens.json")


class Owner(NamedTuple):
    """The ids of an account."""

    uid: int
    gid: int

    @classmethod
    def of(cls, user: str) -> Owner:
        """Look up an account. Raises `KeyError` if there is none."""
        entry = account(user)
        return cls(entry.pw_uid, entry.pw_gid)


def find_owner(server: StoppedServer) -> Owner | None:
    """Return the account of the server's unit, or else the owner of its data folder, if any."""
    with contextlib.suppress(ConfigError, KeyError, OSError):
        daemon = installed("server")
        if daemon and data_dir_of(daemon).resolve() == server.data_dir.resolve():
            return Owner.of(daemon.user)
    with contextlib.suppress(OSError):
        status = server.data_dir.stat()
        return Owner(status.st_uid, status.st_gid)
    return None


@contextlib.contextmanager
def writing_for(server: StoppedServer, owner: Owner | None) -> Iterator[None]:
    """Prepare the data folder for the block, which writes the restored files.

    Only root changes owners. During the block the folder is root's, so that no other account can
    plant links in it.
    """
    is_root = os.geteuid() == 0
    resolve = links.without_links if is_root else Path.resolve
    data_dir = resolve(server.data_dir)
    is_new_folder = not presence.exists(data_dir)
    if is_root and not is_new_folder:
        os.chown(data_dir, 0, -1, follow_symlinks=False)
    paths: list[Path] = []
    new_paths: list[Path] = []
    try:
        paths = [resolve(server.ca_dir), *(resolve(data_dir / name) for name in _ENTRIES)]
        new_paths = [path for path in paths if not presence.exists(path)]
        if is_root:
            _give(paths, Owner(0, 0))
            if owner is not None and owner.uid:
                links.make_public_folder(data_dir.parent)
        files.make_private_dir(server.data_dir)
        yield
    except BaseException:
        with contextlib.suppress(OSError):
            for path in new_paths:
                links.delete(path)
            if is_new_folder:
                data_dir.rmdir()
        raise
    finally:
        if is_root and owner is not None and presence.exists(data_dir):
            _give(paths, owner)
            os.chown(data_dir, *owner, follow_symlinks=False)


def _give(paths: list[Path], owner: Owner) -> None:
    for path in paths:
        if presence.is_dir(path):
            with Folder(path) as folder:
                folder.give(*owner)
        elif presence.exists(path):
            os.chown(path, *owner, follow_symlinks=False)

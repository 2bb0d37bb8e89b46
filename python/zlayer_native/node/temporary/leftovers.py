"""Owns a temporary cluster's folder, and cleans up even if the owning process is killed."""

import asyncio
import contextlib
import fcntl
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TextIO

import psutil

from zlayer_native.node.temporary import kept_folder
from zlayer_native.replicas.guard import end_guard
from zlayer_native.replicas.network.places import Places
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import delete_tree, try_delete_tree
from zlayer_native.system.machine.process_stat import start_ticks
lazy from zlayer_native.replicas.network.hub import remove_network

_PREFIX = "zlayer-"
#: File with the pid of the folder's owner, which also holds a lock on this file.
_OWNER = "owner.pid"
#: Seconds for a killed process to exit, and for a guard to stop its replicas.
_END_SECS = 30.0
#: Source of the clean-up subprocess. It waits for EOF on its input, which means that its parent
#: died, and imports the package only then.
_CLEANER = """\
import sys
started = sys.stdin.readlines()
from zlayer_native.node.temporary.leftovers import clean_up
clean_up(sys.argv[1], started, is_kept=sys.argv[2:] == ["keep"])
"""


class OwnedFolder:
    """A private temporary folder that is removed, with its daemons, however this process ends.

    Args:
        kept: a folder to use instead. Its daemons are ended in the same way, but its files stay.
    """

    def __init__(self, kept: Path | None = None) -> None:
        remove_leftovers(Path(tempfile.gettempdir()))
        self.is_kept = kept is not None
        if kept is None:
            self.path = Path(tempfile.mkdtemp(prefix=_PREFIX))
            self._owner: TextIO = (self.path / _OWNER).open("w")
            fcntl.flock(self._owner, fcntl.LOCK_EX)
            print(os.getpid(), file=self._owner, flush=True)
        else:
            # It gets no `_OWNER` file, so `remove_leftovers` skips it whatever its name is.
            self.path = kept.resolve()
            self._owner = kept_folder.claim(self.path)
        if os.geteuid() == 0:
            _let_other_accounts_through(self.path)
        # Detach the clean-up process, so that it holds none of our output pipes open and gets no
        # signals for our process group.
        self._cleaner = subprocess.Popen(  # noqa: S603 - our own program
            [sys.executable, "-c", _CLEANER, str(self.path), "keep" if self.is_kept else "delete"],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            pass_fds=[self._owner.fileno()],  # The lock lasts until the cleaner is done.
            start_new_session=True,
        )

    def adopt(self, pid: int) -> None:
        """Register a child whose process group is killed if this process dies."""
        with contextlib.suppress(OSError):
            if self._cleaner.stdin is not None:
                self._cleaner.stdin.write(f"{pid} {start_ticks(pid)}\n".encode())

    def remove(self) -> None:
        """End the guards and remove the folder unless it is kept; the daemons must have ended."""
        end_guards(self.path.iterdir() if presence.is_dir(self.path) else ())
        if not self.is_kept:
            try_delete_tree(self.path)
        self._cleaner.kill()
        self._cleaner.wait()
        if self._cleaner.stdin is not None:
            self._cleaner.stdin.close()
        self._owner.close()


def _let_other_accounts_through(folder: Path) -> None:
    """Let replicas with a `user` reach their files below the folder, but read nothing else."""
    for path in folder.iterdir():
        if presence.is_file(path) and not presence.is_symlink(path):
            path.chmod(0o600)
    folder.chmod(0o711)


def end_guards(data_dirs: Iterable[Path]) -> None:
    """Kill the replicas of workers that have ended: a guard would wait for the next daemon."""
    folders = [
        path for data_dir in data_dirs if presence.is_dir(path := data_dir / "worker" / "services")
    ]

    async def end() -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_END_SECS):
                await asyncio.gather(*(end_guard(folder, timeout_ms=0) for folder in folders))

    if folders:
        with ThreadPoolExecutor(1) as thread:  # The caller's thread may have an event loop.
            thread.submit(asyncio.run, end()).result()
        _remove_networks(folders)


def _remove_networks(guard_folders: Iterable[Path]) -> None:
    """Remove the namespaces, links and rules that killed workers have left."""
    for guard_folder in guard_folders:
        with contextlib.suppress(OSError):
            if presence.exists(Places(guard_folder).folder):
                remove_network(guard_folder)


def clean_up(folder: str, started: Iterable[str], *, is_kept: bool = False) -> None:
    """Kill the processes that `OwnedFolder.adopt` has named; remove their folder unless kept."""
    killed = []
    for line in started:
        pid, ticks = line.split()
        with contextlib.suppress(OSError, psutil.NoSuchProcess):
            if start_ticks(int(pid)) == int(ticks):  # Otherwise the pid has been reused.
                killed.append(psutil.Process(int(pid)))
                os.killpg(int(pid), signal.SIGKILL)
    # Wait only briefly: without an init process to reap them, they remain as zombies.
    psutil.wait_procs(killed, 1)
    try:
        end_guards(Path(folder).iterdir())
    finally:
        if not is_kept:
            try_delete_tree(folder)


def remove_leftovers(temporary: Path) -> None:
    """Remove the folders whose owner and cleaner were both killed: each holds the key of a CA."""
    for owner in temporary.glob(f"{_PREFIX}*/{_OWNER}"):
        with contextlib.suppress(OSError, ValueError):
            if owner.lstat().st_uid != os.geteuid() or not presence.is_dir(owner.parent):
                continue
            with owner.open() as file:
                # Test the lock too, because the pid of an owner in another container means nothing
                # here.
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
                if not psutil.pid_exists(int(file.read())):
                    delete_tree(owner.parent)

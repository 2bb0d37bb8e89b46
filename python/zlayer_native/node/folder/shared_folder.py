"""The lock and the sockets of a data folder."""

import contextlib
import errno
import fcntl
import json
import os
import socket
from io import FileIO
from pathlib import Path
from typing import TypedDict

from zlayer_native.errors import CoreError, IdentityError
from zlayer_native.node.folder.serving_record import ServingRecord
from zlayer_native.system.files import presence
from zlayer_native.system.files import private_files as files
from zlayer_native.system.files.file_locks import holder_of, set_lock
from zlayer_native.system.forks import closed_in_child

#: The socket for locks, values and watches, which the core serves.
CALLS_SOCKET = "guests.sock"
#: The socket for all other calls, which are requests of the HTTP API.
API_SOCKET = "guests-api.sock"

_LOCK_FILE = "run/folder.lock"
#: The bytes of that file which the serving process locks, and which its guests share.
_SERVER_BYTE, _GUESTS_BYTE = 0, 1
#: The lock of the control log. 0.6.0, and commands that work on a stopped server, take only this.
_LOG_LOCK_FILE = "control/LOCK"
#: Bytes of a path that fit into a socket's address.
_SOCKET_PATH_MAX = 107
#: Seconds that the server's core has to greet.
_GREETING_SECS = 1.0


class Greeting(TypedDict):
    """The first message on `CALLS_SOCKET`: the leadership, as the server knows it."""

    leads: bool
    leader: int | None
    term: int
    api_addr: str


class SharedFolder:
    """A data folder that this process has open. A missing folder is created.

    Attributes:
        path: the folder, with all links resolved.

    Raises:
        IdentityError: the folder can't be used, for example because it is another user's.
    """

    def __init__(self, data_dir: Path) -> None:
        try:
            self._lock_file = _open(data_dir / _LOCK_FILE, os.O_RDWR)
        except OSError:
            files.make_private_dir(data_dir)
            files.make_private_dir(data_dir / "run")
            try:
                self._lock_file = _open(data_dir / _LOCK_FILE, os.O_RDWR | os.O_CREAT)
            except OSError as error:
                message = f"{data_dir / _LOCK_FILE}: can't be opened: {error.strerror}"
                raise IdentityError(message) from error
        self.path = data_dir.resolve()
        #: Descriptor of the sockets' folder, if their paths are too long for an address.
        self._run: int | None = None
        if len(bytes(self.path / "run" / API_SOCKET)) > _SOCKET_PATH_MAX:
            self._run = os.open(self.path / "run", os.O_PATH | os.O_DIRECTORY)

    @staticmethod
    def was_opened(data_dir: Path) -> bool:
        """Whether a process has ever opened this folder."""
        try:
            return presence.lexists(data_dir / _LOCK_FILE)
        except OSError:
            return True  # Opening the folder fails, too, and names the cause.

    @property
    def is_closed(self) -> bool:
        """Whether `close` was called, or this is a forked child."""
        return self._lock_file.closed

    @property
    def is_own(self) -> bool:
        """Whether this process runs as the folder's owner. Root can also be a guest."""
        return os.fstat(self._lock_file.fileno()).st_uid == os.geteuid()

    def try_lock(self) -> bool:
        """Become the serving process, unless another process serves the folder.

        Raises:
            IdentityError: the file system has no locks.
        """
        if not self._set_lock(fcntl.F_WRLCK, _SERVER_BYTE):
            return False
        if self._log_holder():
            self.unlock()
            return False
        with contextlib.suppress(OSError):  # The id only improves errors.
            descriptor = self._lock_file.fileno()
            os.ftruncate(descriptor, os.pwrite(descriptor, b"%d" % os.getpid(), 0))
        return True

    def unlock(self) -> None:
        """Let another process serve the folder."""
        self._set_lock(fcntl.F_UNLCK, _SERVER_BYTE)

    def is_locked(self) -> bool:
        """Whether another process serves the folder, or is starting to."""
        return self._is_locked(_SERVER_BYTE)

    def join_guests(self) -> None:
        """Count this process among the guests that can take over, until `close`."""
        if self.is_own:
            self._set_lock(fcntl.F_RDLCK, _GUESTS_BYTE)

    def has_guests(self) -> bool:
        """Whether another process has called `join_guests`, and still has the folder open."""
        return self._is_locked(_GUESTS_BYTE)

    def _is_locked(self, byte: int) -> bool:
        try:
            return holder_of(self._lock_file.fileno(), byte, 1) is not None
        except OSError, ValueError:  # There are no locks, or the file is closed.
            return False

    def _set_lock(self, kind: int, byte: int) -> bool:
        try:
            set_lock(self._lock_file.fileno(), kind, byte, 1)
        except OSError as error:
            if error.errno in (errno.EACCES, errno.EAGAIN):
                return False
            raise IdentityError(
                f"{self.path} can't be locked: {error.strerror}: put data_dir on a file system"
                " that has locks, such as a local disk"
            ) from error
        return True

    def _log_holder(self) -> str:
        """Return who has the control log open, such as `process 7`; empty if nobody has."""
        with contextlib.suppress(OSError), _open(self.path / _LOG_LOCK_FILE, os.O_RDONLY) as file:
            if holder_of(file.fileno()) is not None:
                return file.read(64).decode(errors="replace").strip() or "another process"
        return ""

    def holder(self) -> str:
        """Return who keeps others from serving the folder, such as `process 7`; empty if nobody."""
        if not self.is_locked():
            return self._log_holder()
        pid = os.pread(self._lock_file.fileno(), 16, 0)
        return f"process {int(pid)}" if pid.isdigit() else "another process"

    def in_use_error(self, advice: str) -> CoreError:
        """Return the error of a process that can neither serve the folder, nor be a guest."""
        return CoreError(f"{self.path} is in use by {self.holder() or 'another process'}{advice}")

    def read_record(self) -> ServingRecord | None:
        """Return the record of the folder's latest server; see `ServingRecord.read`."""
        return ServingRecord.read(self.path)

    def socket_path(self, name: str) -> str:
        """Return an address of one of the sockets, which is valid until `close`."""
        folder = self.path / "run" if self._run is None else f"/proc/self/fd/{self._run}"
        return f"{folder}/{name}"

    def connect(self, name: str, timeout: float) -> socket.socket:
        """Return a new connection to one of the sockets; raises `OSError`."""
        with contextlib.ExitStack() as unless_connected:
            connection = unless_connected.enter_context(socket.socket(socket.AF_UNIX))
            connection.settimeout(timeout)
            connection.connect(self.socket_path(name))
            unless_connected.pop_all()
        return connection

    def is_listening(self) -> bool:
        """Whether a server has its socket open. The server may be stopped by a signal."""
        try:
            self.connect(CALLS_SOCKET, 0).close()
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return True

    def read_greeting(self) -> Greeting | None:
        """Ask the server's core who leads; None if it does not answer within a second."""
        try:
            with (
                self.connect(CALLS_SOCKET, _GREETING_SECS) as server,
                server.makefile("rb") as sent,
            ):
                greeting: Greeting = json.loads(sent.read(int.from_bytes(sent.read(4))))
        except OSError, ValueError:
            return None
        return greeting

    def close(self) -> None:
        """Give up the folder's locks. Safe to call more than once, and in a forked child."""
        if self.is_closed:
            return
        # Unlock first: a child that was just started may still have a copy of the descriptor.
        with self._lock_file, contextlib.suppress(OSError):
            set_lock(self._lock_file.fileno(), fcntl.F_UNLCK)
        if self._run is not None:
            os.close(self._run)
            self._run = None


def _open(path: Path, flags: int) -> FileIO:
    flags |= os.O_NOFOLLOW | os.O_CLOEXEC
    return closed_in_child(lambda: FileIO(os.open(path, flags, 0o600)))

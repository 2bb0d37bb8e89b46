"""Receives the connections that the core hands over when the API shares its port."""

import contextlib
import errno
import os
import secrets
import socket
from pathlib import Path
from typing import Any

from zlayer_native.errors import ConfigError


class Handover:
    """A Unix datagram socket that is used like a listening one: each message is a connection.

    The socket is created before the core starts, so early connections queue up as in a backlog.

    Args:
        folder: holds the socket; private to the server's user.

    Raises:
        ConfigError: the socket can't be made.
    """

    def __init__(self, folder: Path) -> None:
        # Use a unique name, because the folder is not locked yet and may belong to a running
        # server.
        self._file = folder / f"api-{secrets.token_hex(4)}.sock"
        self._folder = os.open(folder, os.O_PATH | os.O_DIRECTORY)
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        #: A path through /proc, since a socket's path is limited to 107 bytes and the folder's may
        #: be longer.
        self.path = f"/proc/self/fd/{self._folder}/{self._file.name}"
        try:
            self._socket.bind(self.path)
            self._file.chmod(0o600)
        except OSError as error:
            self.close()
            raise ConfigError(
                f"{self._file}: can't be created: {error.strerror or error}"
            ) from error

    def remove_others(self) -> None:
        """Remove the sockets of killed servers. Call it once the core has locked the folder."""
        for file in self._file.parent.glob("api-*.sock"):
            if file != self._file:
                with contextlib.suppress(OSError):
                    file.unlink()

    def fileno(self) -> int:
        """Return the descriptor, which is readable while a connection is pending."""
        return self._socket.fileno()

    def accept(self) -> tuple[socket.socket, Any]:
        """Return a connection and its peer's address, as `socket.accept` does."""
        # Not `socket.recv_fds`, which ignores its flags.
        space = socket.CMSG_LEN(4)
        _, control, _, _ = self._socket.recvmsg(1, space, socket.MSG_CMSG_CLOEXEC)
        if not control:
            raise OSError(errno.EMFILE, "the kernel has dropped the connection")
        accepted = socket.socket(fileno=memoryview(control[0][2]).cast("i")[0])
        try:
            return accepted, accepted.getpeername()
        except OSError:
            accepted.close()
            raise

    def close(self) -> None:
        """Close the socket, and with it any pending connections."""
        if self._socket.fileno() >= 0:
            self._socket.close()
            with contextlib.suppress(OSError):
                self._file.unlink()
            os.close(self._folder)

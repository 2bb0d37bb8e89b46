"""Messages over a socket. Each is a JSON object with a `kind`, and may have bytes as its `data`.

Sending never blocks. Buffers stay small all the same, because a step's input and output wait for
acknowledgements. So a reader that is stuck holds up neither signals nor other steps.
"""

from __future__ import annotations

import json
import socket
import struct
from collections.abc import Callable
from typing import TYPE_CHECKING

from zlayer_native.slurm.launcher.loop import Loop

if TYPE_CHECKING:
    from zlayer_native.slurm.launcher.messages import Message as Message
else:
    Message = dict

CHUNK_BYTES = 1 << 16
#: The lengths of the object and of the data.
_HEADER = struct.Struct("!II")
#: Maximum size of a message. Linux allows 6 MiB for a command and its variables, and JSON adds
#: more.
_MESSAGE_BYTES_MAX = 64 << 20


class Channel:
    """A connection. When it closes for any reason, the receiver gets a `closed` message."""

    #: The errors that mean that the socket is not ready yet.
    not_ready: tuple[type[OSError], ...] = (BlockingIOError,)

    def __init__(
        self, loop: Loop, connection: socket.socket, receive: Callable[[Channel, Message], object]
    ) -> None:
        self.receive, self.is_open = receive, True
        self._loop, self._socket = loop, connection
        self._incoming = bytearray()
        self._outgoing = bytearray()
        connection.setblocking(False)
        loop.readers[connection.fileno()] = self._read

    def send(self, message: Message) -> None:
        """Send a message, unless the connection has ended."""
        if self.is_open:
            text, data = json.dumps({**message, "data": None}).encode(), message.get("data", b"")
            self._outgoing += _HEADER.pack(len(text), len(data)) + text + data
            self._write()

    def close(self) -> None:
        """End the connection."""
        if self.is_open:
            self.is_open = False
            self._loop.forget(self._socket.fileno())
            self._socket.close()
            self.receive(self, {"kind": "closed"})

    def _write(self) -> None:
        self._loop.writers.pop(self._socket.fileno(), None)
        try:
            while self._outgoing:
                del self._outgoing[: self._socket.send(self._outgoing[:CHUNK_BYTES])]
        except self.not_ready:
            self._loop.writers[self._socket.fileno()] = self._write
        except OSError:  # `_read` detects the close, after the peer's last messages.
            self._outgoing.clear()

    def _read(self) -> None:
        try:
            # The size exceeds a TLS record, so no decrypted data stays buffered where `poll` misses
            # it.
            chunk = self._socket.recv(CHUNK_BYTES)
        except self.not_ready:
            return
        except OSError:
            chunk = b""
        if not chunk:
            self.close()
        self._incoming += chunk
        while self.is_open and (message := self._next()):
            self.receive(self, message)

    def _next(self) -> Message | None:
        if len(self._incoming) < _HEADER.size:
            return None
        text_bytes, data_bytes = _HEADER.unpack_from(self._incoming)
        middle = _HEADER.size + text_bytes
        if (end := middle + data_bytes) > _MESSAGE_BYTES_MAX:
            self.close()
        if len(self._incoming) < end:
            return None
        text = self._incoming[_HEADER.size : middle]
        data = bytes(self._incoming[middle:end])
        del self._incoming[:end]
        message: Message = json.loads(text)
        message["data"] = data
        return message


def accept_all(
    loop: Loop, listener: socket.socket, on_connection: Callable[[socket.socket], object]
) -> None:
    """Call `on_connection` with each connection that a listener accepts."""

    def watch() -> None:
        if listener.fileno() >= 0:
            loop.readers[listener.fileno()] = accept

    def accept() -> None:
        try:
            on_connection(listener.accept()[0])
        except OSError:  # The peer has gone, or file descriptors have run out until a step ends.
            loop.forget(listener.fileno())
            loop.after(0.1, watch)

    listener.setblocking(False)
    watch()

"""Frames on a Unix socket. asyncio's `StreamReader` would copy each one four times."""

# ruff: noqa: D102 - see Stream and asyncio.Protocol

import asyncio
import contextlib
import socket
from collections import deque
from typing import Self, cast

from zlayer_native.errors import Unreachable, ZLayerError
from zlayer_native.model.streams.frames import FRAME_BYTES_MAX
from zlayer_native.model.streams.stream import Stream, broken_stream_error


class SocketStream(Stream, asyncio.Protocol):
    """The local end of a stream that this process's core carries, or a connection to the guard.

    Attributes:
        frames: number of frames so far, in both directions.
    """

    def __init__(self) -> None:
        self.frames = 0
        self._chunks: deque[memoryview] = deque()
        self._unread = 0
        self._has_ended = False
        #: Number of buffered bytes at which the reader is woken.
        self._awaited = 4
        self._arrived = asyncio.Event()
        self._can_write = asyncio.Event()
        self._can_write.set()

    @classmethod
    async def of(cls, descriptor: int) -> Self:
        """Take over a connected socket."""
        connection = socket.socket(fileno=descriptor)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, FRAME_BYTES_MAX)
        return (await asyncio.get_running_loop().create_unix_connection(cls, sock=connection))[1]

    def put(self, frame: bytes) -> None:
        """Send a frame without waiting for flow control."""
        if not self._transport.is_closing():
            self.frames += 1
            self._transport.write(memoryview(frame))

    async def send_frame(self, frame: bytes) -> None:
        self.put(frame)
        await self._can_write.wait()
        if self._transport.is_closing():
            raise broken_stream_error()

    async def receive_frame(self) -> bytes:
        await self._wait_for(4)
        while len(self._chunks[0]) < 4:
            joined = b"".join((self._chunks.popleft(), self._chunks.popleft()))
            self._chunks.appendleft(memoryview(joined))
        if (frame_length := int.from_bytes(self._chunks[0][:4])) > FRAME_BYTES_MAX:
            raise ZLayerError(f"a frame of {frame_length} bytes is too large")
        await self._wait_for(remaining := 4 + frame_length)
        self.frames += 1
        self._unread -= remaining
        parts = []
        while remaining:
            parts.append((chunk := self._chunks.popleft())[:remaining])
            if len(chunk) > remaining:
                self._chunks.appendleft(chunk[remaining:])
            remaining -= len(parts[-1])
        return b"".join(parts)

    async def discard(self) -> None:
        """Discard all incoming data until the stream ends."""
        with contextlib.suppress(Unreachable):
            while True:
                self._chunks.clear()
                self._unread = 0
                await self._wait_for(1)

    def close(self) -> None:
        self._transport.abort()

    async def _wait_for(self, count: int) -> None:
        while self._unread < count:
            if self._has_ended:
                raise broken_stream_error()
            self._awaited = count
            self._arrived.clear()
            if not self._transport.is_closing():
                self._transport.resume_reading()
            await self._arrived.wait()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        self._chunks.append(memoryview(data))
        self._unread += len(data)
        if self._unread >= self._awaited:
            self._arrived.set()
            if self._unread > FRAME_BYTES_MAX or len(self._chunks) > 1024:
                self._transport.pause_reading()

    def eof_received(self) -> bool:
        self._has_ended = True
        self._arrived.set()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self.eof_received()
        self._can_write.set()

    def pause_writing(self) -> None:
        self._can_write.clear()

    def resume_writing(self) -> None:
        self._can_write.set()

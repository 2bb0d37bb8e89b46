"""One end of a stream. docs/protocol.md has the frames of each kind."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Any, Self

from zlayer_native.errors import Refused, Unreachable
from zlayer_native.streams import frames
from zlayer_native.streams.frames import Head

#: Seconds between two empty frames of a worker. They show each hop that the others are there.
ALIVE_SECS = 5.0


def broken(why: str = "the stream ended early: the worker or a server has gone") -> Unreachable:
    """Make the error of a stream that ended without a last word."""
    return Unreachable(why, code="stream_broken")


class Stream(ABC):
    """A two-way flow of frames, with flow control. A context manager that closes it.

    Sending and receiving raise `Unreachable` once it is broken.
    """

    @abstractmethod
    async def send_frame(self, frame: bytes) -> None:
        """Send a frame, and wait while the other end is behind."""

    @abstractmethod
    async def receive_frame(self) -> bytes:
        """Wait for the next frame."""

    @abstractmethod
    def close(self) -> None:
        """End the stream at once, in both directions."""

    async def send(self, head: Mapping[str, Any], data: bytes = b"") -> None:
        """Send a head with its data."""
        await self.send_frame(frames.pack(head, data))

    async def receive(self) -> tuple[Head, bytes]:
        """Wait for the next head that is not empty, with its data.

        Raises:
            Refused: the other end has ended the stream with an error.
        """
        while True:
            head, data = frames.unpack(await self.receive_frame())
            if "refused" in head:
                raise Refused(str(head["refused"]), code=str(head.get("code", "refused")))
            if head:
                return head, data

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class SocketStream(Stream):
    """The end of a stream that the core of this process carries."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        #: Frames so far, both ways.
        self.frames = 0

    @classmethod
    async def of(cls, descriptor: int) -> Self:
        """Take over a descriptor from the core."""
        own = socket.socket(fileno=descriptor)
        return cls(*await asyncio.open_unix_connection(sock=own, limit=frames.FRAME_BYTES_MAX))

    async def send_frame(self, frame: bytes) -> None:  # noqa: D102 - see Stream
        self.frames += 1
        try:
            self._writer.write(frame)
            await self._writer.drain()
        except (OSError, RuntimeError):  # uvloop's error for a transport that is closed.
            raise broken() from None

    async def receive_frame(self) -> bytes:  # noqa: D102 - see Stream
        try:
            frame = await frames.read_whole(self._reader)
        except (OSError, asyncio.IncompleteReadError):
            raise broken() from None
        self.frames += 1
        return frame

    async def discard(self) -> None:
        """Drop all that arrives, up to the end. A cancelled reader may have left half a frame."""
        with contextlib.suppress(OSError):
            while await self._reader.read(frames.CHUNK_BYTES):
                pass

    def close(self) -> None:  # noqa: D102 - see Stream
        self._writer.transport.abort()

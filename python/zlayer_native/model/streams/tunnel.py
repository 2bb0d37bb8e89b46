"""Carries a TCP connection over a stream; both ends use the same code."""

import asyncio
import contextlib
import socket
import struct

from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.stream import Stream
from zlayer_native.system.supervision import all_of


async def tunnel(
    stream: Stream, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Pass bytes both ways until both sides have ended. A failure resets the connection."""

    async def send() -> None:
        while data := await reader.read(CHUNK_BYTES):
            await stream.send({"fd": 0}, data)
        await stream.send({"eof": True})

    async def receive() -> None:
        while "eof" not in (frame := await stream.receive())[0]:
            writer.write(frame[1])
            await writer.drain()
        writer.write_eof()

    # Arrange for the reset right away, so that it also happens if this process is killed.
    _reset_at_close(writer, is_on=True)
    try:
        await all_of(send(), receive())
        _reset_at_close(writer, is_on=False)
    except BaseException:
        writer.transport.abort()
        raise
    finally:
        writer.close()


def _reset_at_close(writer: asyncio.StreamWriter, *, is_on: bool) -> None:
    with contextlib.suppress(OSError, ValueError, AttributeError):  # The socket is closed.
        linger = struct.pack("ii", is_on, 0)
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)

"""A command in a replica, as its caller sees it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncGenerator, AsyncIterable, Iterable
from typing import TypeAlias

from zlayer_native.errors import InvalidRequest, Unreachable
from zlayer_native.streams.frames import CHUNK_BYTES, Head
from zlayer_native.streams.stream import Stream
from zlayer_native.supervision import start

#: What a caller sends: bytes for standard input, and the rows and columns of its terminal.
Input: TypeAlias = bytes | tuple[int, int]


class Command:
    """One command on an open stream of the kind `exec`, `attach` or `cp`.

    Attributes:
        code: its exit code, as a shell gives it, once `output` has ended.
    """

    def __init__(self, stream: Stream, request: Head, inputs: AsyncIterable[Input]) -> None:
        for word in (*request.get("argv", ()), *map(request.get, ("from", "to", "name"))):
            if word and word != word.encode(errors="replace").decode():
                way = "pass it as input" if "argv" in request else "copy the folder that has it"
                raise InvalidRequest(f"{os.fsencode(word)!r} is not UTF-8: {way}", code="invalid")
        self._stream, self._request, self._inputs = stream, request, inputs
        self.code = -1

    async def output(self) -> AsyncGenerator[tuple[int, bytes]]:
        """Run it; yield what it writes, with 1 for standard output and 2 for standard error."""
        await self._stream.send(self._request)
        sending = start(self._send())
        try:
            while "exit" not in (frame := await self._stream.receive())[0]:
                yield frame[0]["fd"], frame[1]
            self.code = frame[0]["exit"]
        except Unreachable:
            if sending.done():
                sending.result()  # Its error has closed the stream.
            raise
        finally:
            sending.cancel()

    async def _send(self) -> None:
        try:
            with contextlib.suppress(Unreachable):
                async for item in self._inputs:
                    if isinstance(item, tuple):
                        await self._stream.send({"size": item})
                    else:
                        await self._stream.send({"fd": 0}, item)
                await self._stream.send({"eof": True})
        except Exception:
            self._stream.close()
            raise


async def inputs_of(chunks: Iterable[bytes]) -> AsyncGenerator[Input]:
    """Yield bytes in pieces that fit into a frame."""
    for chunk in chunks:
        for at in range(0, len(chunk), CHUNK_BYTES):
            yield chunk[at : at + CHUNK_BYTES]

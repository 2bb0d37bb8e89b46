"""The client side of a command that runs in a replica."""

import contextlib
from collections.abc import AsyncGenerator, AsyncIterable, Iterable
from typing import TypedDict, cast

from zlayer_native.errors import Refused, Unreachable
from zlayer_native.model.streams.frames import CHUNK_BYTES, Head
from zlayer_native.model.streams.stream import Stream, check_request
from zlayer_native.system.supervision import start


class _Output(TypedDict, total=False):
    """The head of a frame from the worker: the descriptor of its data, or the exit code."""

    fd: int
    exit: int


def exec_request(argv: list[str], user: str | None) -> Head:
    """Return the first frame of an `exec` stream.

    With a `user`, `argv` is nested under `as`. A worker that lacks this form then runs nothing,
    instead of running the command as the wrong user.
    """
    return {"argv": argv} if user is None else {"as": {"user": user, "argv": argv}}


class Command:
    """One command on an open stream of the kind `exec` or `cp`.

    Attributes:
        code: its exit code, as a shell gives it, once `output` has ended.
    """

    def __init__(self, stream: Stream, request: Head, inputs: AsyncIterable[bytes]) -> None:
        check_request(request)
        self._stream = stream
        self._request = request
        self._inputs = inputs
        self.code = -1

    async def output(self) -> AsyncGenerator[tuple[int, bytes]]:
        """Run the command, and yield its output with the descriptor: 1 for stdout, 2 for stderr."""
        await self._stream.send(self._request)
        if "as" in self._request and "as" not in (await self._stream.receive())[0]:
            message = "its worker can't run a command as another user; nothing was run"
            raise Refused(message, code="older_worker")
        sending = start(self._send())
        try:
            while "exit" not in (frame := await self._receive())[0]:
                yield frame[0]["fd"], frame[1]
            self.code = frame[0]["exit"]
        except Unreachable:
            if sending.done():
                sending.result()  # Raise the input's error, which closed the stream.
            raise
        finally:
            sending.cancel()

    async def _receive(self) -> tuple[_Output, bytes]:
        return cast("tuple[_Output, bytes]", await self._stream.receive())

    async def _send(self) -> None:
        try:
            with contextlib.suppress(Unreachable):
                async for item in self._inputs:
                    await self._stream.send({"fd": 0}, item)
                await self._stream.send({"eof": True})
        except Exception:
            self._stream.close()
            raise


async def inputs_of(chunks: Iterable[bytes]) -> AsyncGenerator[bytes]:
    """Yield bytes in pieces that fit into a frame."""
    for chunk in chunks:
        for at in range(0, len(chunk), CHUNK_BYTES):
            yield chunk[at : at + CHUNK_BYTES]

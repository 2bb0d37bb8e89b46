"""One end of a stream. docs/protocol.md has the frames of each kind."""

import os
from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Any, Self

from zlayer_native.errors import InvalidRequest, Refused, Unreachable
from zlayer_native.model.streams import frames
from zlayer_native.model.streams.frames import Head

#: Seconds between a worker's empty keep-alive frames. They tell each process along the stream that
#: the connection still works.
ALIVE_SECS = 5.0


def broken_stream_error(
    reason: str = "the stream ended early: the worker or a server has gone",
) -> Unreachable:
    """Return the error for a stream that ended without a final frame."""
    return Unreachable(reason, code="stream_broken")


def unpack_or_raise(frame: bytes) -> tuple[Head, bytes]:
    """Return the head of a frame and its data; raise `Refused` for the other end's error."""
    head, data = frames.unpack(frame)
    if "refused" in head:
        raise Refused(str(head["refused"]), code=str(head.get("code", "refused")))
    return head, data


def check_request(request: Head) -> None:
    """Raise `InvalidRequest` if a command's words or a path are not UTF-8."""
    for word in (*request.get("argv", ()), *map(request.get, ("from", "left", "to", "name"))):
        if word and word != word.encode(errors="replace").decode():
            advice = "pass it as input" if "argv" in request else "copy the folder that has it"
            raise InvalidRequest(f"{os.fsencode(word)!r} is not UTF-8: {advice}", code="invalid")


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
        """Close the stream immediately, in both directions."""

    async def send(self, head: Mapping[str, Any], data: bytes = b"") -> None:
        """Send a head with its data."""
        await self.send_frame(frames.pack(head, data))

    async def receive(self) -> tuple[Head, bytes]:
        """Wait for the next head that is not empty, with its data.

        Raises:
            Refused: the other end has ended the stream with an error.
        """
        while True:
            head, data = unpack_or_raise(await self.receive_frame())
            if head:
                return head, data

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

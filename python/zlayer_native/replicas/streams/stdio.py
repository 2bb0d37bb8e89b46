"""Standard input, output and error of a caller's command: three pipes, or a terminal."""

import asyncio
import contextlib
import errno
import fcntl
import os
import termios

from zlayer_native.model.streams.descriptors import ready
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.stream import Stream
from zlayer_native.system.supervision import all_of


class Stdio:
    """Both ends of the three descriptors.

    Args:
        size: rows and columns of a terminal; None for pipes.
        uid: owner of the terminal, if that is another user.

    Attributes:
        theirs: the command's ends, until `hand_over`.
    """

    def __init__(self, size: tuple[int, int] | None, uid: int | None) -> None:
        self._is_terminal = size is not None
        self._ours: dict[int, int] = {}
        self.theirs: list[int] = []
        try:
            self._open(size, uid)
        except BaseException:
            self.close()
            raise

    def _open(self, size: tuple[int, int] | None, uid: int | None) -> None:
        if size is None:
            for fd in range(3):
                reading, writing = os.pipe()
                self._ours[fd] = reading if fd else writing
                self.theirs.append(writing if fd else reading)
                os.fchmod(reading, 0o666)  # Another user's program may open /dev/stdout.
                with contextlib.suppress(OSError):  # It may exceed a system limit.
                    fcntl.fcntl(reading, fcntl.F_SETPIPE_SZ, 4096 if fd == 2 else CHUNK_BYTES)
        else:
            self._ours[1], theirs = os.openpty()
            self.theirs = [theirs] * 3
            self._ours[0] = os.dup(self._ours[1])
            self._resize(size)
            if uid is not None:
                os.fchown(theirs, uid, -1)
        for descriptor in self._ours.values():
            os.set_blocking(descriptor, False)

    def hand_over(self) -> None:
        """Close our copies of the command's ends, once the guard has them."""
        for descriptor in set(self.theirs):
            os.close(descriptor)
        self.theirs = []

    def close(self) -> None:
        """Close all descriptors."""
        self.hand_over()
        while self._ours:
            os.close(self._ours.popitem()[1])

    def _resize(self, size: tuple[int, int]) -> None:
        if self._is_terminal:
            termios.tcsetwinsize(self._ours[1], (size[0] & 0xFFFF, size[1] & 0xFFFF))

    async def take_input(self, stream: Stream) -> None:
        """Apply the caller's frames (input, resize, end of input) until the stream breaks."""
        while True:
            head, data = await stream.receive()
            if "size" in head:
                self._resize(head["size"])
            elif "eof" in head and not self._is_terminal and 0 in self._ours:
                os.close(self._ours.pop(0))
            elif 0 in self._ours:
                with contextlib.suppress(OSError):  # The command has stopped reading.
                    await self._write(memoryview(b"\x04" if "eof" in head else data))

    async def _write(self, data: memoryview) -> None:
        while data:
            try:
                data = data[os.write(self._ours[0], data) :]
            except BlockingIOError:
                await ready(self._ours[0], for_writing=True)

    async def send_output(self, stream: Stream, ended: asyncio.Future[int]) -> None:
        """Send the command's output until it ends."""

        async def send(fd: int) -> None:
            while True:
                was_over = ended.done()
                try:
                    if not (data := os.read(self._ours[fd], CHUNK_BYTES)):
                        return
                except BlockingIOError:
                    if was_over:
                        return  # The command has ended; an unrelated process holds the other end.
                except OSError as error:
                    if error.errno != errno.EIO:  # A terminal reports its end as EIO.
                        raise
                    return
                else:
                    await stream.send({"fd": fd}, data)
                await ready(self._ours[fd], unless=ended)

        await all_of(*map(send, self._ours.keys() - {0}))

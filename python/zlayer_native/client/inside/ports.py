"""Forwards a local loopback port to a port of a replica."""

import asyncio
import contextlib
from typing import Self, TypedDict, cast

from zlayer_native._public import public
from zlayer_native.client.following.read_backend import Backend
from zlayer_native.client.inside import targets
from zlayer_native.errors import Refused, ZLayerError
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.tunnel import tunnel
from zlayer_native.system.network.errors import reason_of
from zlayer_native.system.supervision import start


class _Checked(TypedDict):
    """A worker's response to the check of a port, which may have been given by its name."""

    port: int


@public
class PortForward:
    """A local port that leads to a replica, until `close` or the end of its `with` block.

    Each connection looks for the replica anew, so it outlasts restarts and updates.

    Attributes:
        port: the port on 127.0.0.1.
    """

    def __init__(self, backend: Backend, target: str, port: str) -> None:
        self._backend = backend
        self._target = target
        self._far = port
        self._tasks: set[asyncio.Task[None]] = set()
        self._loop = asyncio.get_running_loop()
        self.port = 0

    def close(self) -> None:
        """Close the port and its connections. Any thread may call this."""
        with contextlib.suppress(RuntimeError):  # The event loop is already closed.
            self._loop.call_soon_threadsafe(lambda: [task.cancel() for task in self._tasks])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def _listen(self, local: int | None) -> None:
        with await (await targets.find(self._backend, self._target)).open(
            self._backend, "port-forward"
        ) as stream:
            await stream.send({"port": self._far, "check": True})
            number = cast("_Checked", (await stream.receive())[0])["port"]
        local = number if local is None else local
        try:
            server = await asyncio.start_server(self._accept, "127.0.0.1", local, limit=CHUNK_BYTES)
        except OSError as error:
            reason = f"can't listen on 127.0.0.1:{local}: {reason_of(error)}"
            raise Refused(f"{reason}; choose another port, or 0 for any", code="failed") from None
        self.port = server.sockets[0].getsockname()[1]
        listening = start(_for_ever())
        listening.add_done_callback(lambda _: server.close())
        self._tasks.add(listening)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._tasks.add(task := start(self._forward_connection(reader, writer)))
        task.add_done_callback(self._tasks.discard)

    async def _forward_connection(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            try:
                target = await targets.find(self._backend, self._target)
                with await target.open(self._backend, "port-forward") as stream:
                    await stream.send({"port": self._far})
                    await stream.receive()
                    await tunnel(stream, reader, writer)
                    await stream.receive()  # Closing earlier would drop data in flight.
            except ZLayerError as error:
                self._backend.note(f"a connection to port {self.port} failed: {error}")


async def forward(backend: Backend, target: str, port: str, local: int | None) -> PortForward:
    """Listen on a local port; 0 is any free one, and None the same number as the replica's."""
    forwarding = PortForward(backend, target, port)
    await forwarding._listen(local)
    return forwarding


async def _for_ever() -> None:
    await asyncio.Event().wait()

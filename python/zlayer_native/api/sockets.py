"""WebSocket routes. docs/protocol.md has their messages.

A refusal before the first message is an ordinary error response. After that, the last message is
`{"end": PROBLEM}`.
"""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Mapping
from typing import Any, cast, get_type_hints

from pydantic_core import to_json
from starlette.requests import Request
from starlette.routing import WebSocketRoute
from starlette.websockets import WebSocket, WebSocketDisconnect, WebSocketState

from zlayer_native.api.messages.parsing import read_query
from zlayer_native.api.messages.problem import Problem, problem_of
from zlayer_native.api.security import access
from zlayer_native.api.security.auth import Scope
from zlayer_native.api.security.needed_grants import NeededGrant
from zlayer_native.api.security.stream_limits import OpenStreams, watch_token
from zlayer_native.errors import InvalidRequest, Unreachable, ZLayerError
from zlayer_native.model.streams import frames
from zlayer_native.model.streams.stream import Stream
from zlayer_native.system.supervision import first_of

#: Maximum number of WebSockets of one token at one server. Each takes a connection and up to 4 MiB
#: of buffers.
SOCKETS_MAX = 256
#: Seconds between keep-alive messages.
_ALIVE_SECS = 5.0
#: Seconds that a caller has to receive the last message.
_END_SECS = 2.0
#: A browser's handshake fails unless one of the subprotocols that it offers is chosen.
_SUBPROTOCOL = "zlayer.v1"


class Socket:
    """The server's end of a WebSocket.

    Attributes:
        request: the handshake, from which path, parameters and caller are read.
    """

    def __init__(self, socket: WebSocket) -> None:
        self._socket = socket
        self.request = cast("Request", socket)

    @property
    def _is_open(self) -> bool:
        return self._socket.application_state is WebSocketState.CONNECTED

    async def accept(self) -> None:
        """Complete the handshake, if that has not been done yet."""
        if not self._is_open:
            offered = self._socket.scope["subprotocols"]
            await self._socket.accept(_SUBPROTOCOL if _SUBPROTOCOL in offered else None)

    async def send_all(self, parts: AsyncGenerator[Any]) -> None:
        """Send each part as JSON and then its items' `raw` bytes, until the caller disconnects."""
        async with contextlib.aclosing(parts):
            if not self._is_open:
                first = await anext(parts)
                await self.accept()
                await self._send(first)

            async def send() -> None:
                async for part in parts:
                    await self._send(part)

            await first_of(send(), self._forward_incoming(None))

    async def _send(self, part: Any) -> None:
        raws = []
        for item in part.get("items", ()):
            if "raw" in item:
                raws.append(item.pop("raw"))
                item["size"] = len(raws[-1])
        await self._socket.send_text(to_json(part).decode())
        if raws:
            await self._socket.send_bytes(b"".join(raws))

    async def relay(self, stream: Stream) -> None:
        """Relay frames both ways, each as one binary message, until either end disconnects."""

        async def to_caller() -> None:
            while True:
                await self._socket.send_bytes(await stream.receive_frame())

        await self.accept()
        await first_of(to_caller(), self._forward_incoming(stream))

    async def send_frame(self, head: Mapping[str, Any], data: bytes = b"") -> None:
        """Send a frame as one binary message."""
        await self._socket.send_bytes(frames.pack(head, data))

    async def receive_frame(self) -> tuple[frames.Head, bytes]:
        """Wait for the caller's next frame. Raises `WebSocketDisconnect` once it disconnects."""
        while (message := await self._socket.receive())["type"] == "websocket.receive":
            if message.get("bytes"):
                try:
                    return frames.unpack(message["bytes"])
                except ZLayerError as error:
                    raise InvalidRequest(str(error), code="invalid") from None
        raise WebSocketDisconnect

    async def until_gone(self) -> None:
        """Wait until the caller disconnects, and discard its messages."""
        if self._socket.client_state is not WebSocketState.DISCONNECTED:
            await self._forward_incoming(None)

    async def _forward_incoming(self, stream: Stream | None) -> None:
        while (message := await self._socket.receive())["type"] == "websocket.receive":
            if stream is not None and message.get("bytes"):
                # The stream's last frames are still sent to the caller.
                with contextlib.suppress(Unreachable):
                    await stream.send_frame(message["bytes"])

    async def show_alive(self) -> None:
        """Send empty messages, so that the caller can tell an idle stream from a hung server."""
        while True:
            await asyncio.sleep(_ALIVE_SECS)
            if self._is_open:
                await self._socket.send_text("{}")

    async def end(self, problem: Problem) -> None:
        """Tell the caller why the socket is closed."""
        self._socket.scope["state"]["code"] = problem.code  # For the audit line.
        problem.advise_in(access.project(self.request))
        response = problem.response()
        async with asyncio.timeout(_END_SECS):
            if self._socket.application_state is WebSocketState.CONNECTING:
                await self._socket.send_denial_response(response)
            elif self._is_open:
                await self._socket.send_text(f'{{"end":{bytes(response.body).decode()}}}')
                await self._socket.close()


class Sockets:
    """Creates the WebSocket routes, and counts the open sockets."""

    def __init__(self, stopping: asyncio.Event) -> None:
        self._stopping = stopping
        self._open = OpenStreams(429)

    def route(
        self,
        path: str,
        needed: Scope,
        handler: Callable[..., Any],
        grant: NeededGrant | None = None,
        reach: access.Reach = access.Reach.CLUSTER,
    ) -> WebSocketRoute:
        """Return a route whose handler takes a `Socket`, and as `query` a model of parameters."""

        async def serve(connection: WebSocket) -> None:
            socket, state = Socket(connection), connection.scope["state"]
            state["is_audited"] = grant is None
            # Starlette raises RuntimeError for a message after the caller has disconnected.
            with contextlib.suppress(WebSocketDisconnect, OSError, RuntimeError):
                try:
                    await access.admit(socket.request, needed, grant, reach)
                    query = read_query(socket.request, get_type_hints(handler)["query"])
                    with self._open.counted(state["token"], SOCKETS_MAX):
                        ends = watch_token(state["check_token"]), self._until_stop()
                        await first_of(handler(socket, query), *ends, socket.show_alive())
                except Problem as problem:
                    await socket.end(problem)
                except ZLayerError as error:
                    await socket.end(problem_of(error))

        return WebSocketRoute(path, serve)

    async def _until_stop(self) -> None:
        """Raise once the server stops."""
        await self._stopping.wait()
        raise Problem(503, "core_stopped", "the server is stopping", "ask another server")

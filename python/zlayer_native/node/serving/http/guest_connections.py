"""The HTTP connections of guests, whose requests get the rights of the serving program."""

import asyncio
import contextlib
import socket

from starlette.types import ASGIApp, Receive, Scope, Send
from uvicorn.server import ServerState

from zlayer_native.node.serving.http.gate import HttpGate
from zlayer_native.node.serving.http.listener import GRACE_SECS, uvicorn_config
from zlayer_native.node.serving.http.protocol import GatedProtocol

#: Seconds between checks for connections that are still open when the server stops.
_POLL_SECS = 0.005


class GuestConnections:
    """Serves an application on sockets whose account the caller has checked.

    Args:
        app: the application.
        secret: the API secret that replaces the one of each request.
    """

    def __init__(self, app: ASGIApp, secret: str) -> None:
        authorization = (b"authorization", f"Bearer {secret}".encode())

        async def authorized(scope: Scope, receive: Receive, send: Send) -> None:
            others = (header for header in scope["headers"] if header[0] != authorization[0])
            scope["headers"] = [*others, authorization]
            await app(scope, receive, send)

        self._config = uvicorn_config(authorized)
        self._state = ServerState()
        self._gate = HttpGate()

    async def serve(self, accepted: socket.socket) -> None:
        """Begin to answer the requests on a socket."""
        loop = asyncio.get_running_loop()
        if (connection := self._gate.admit("guest", loop.time(), lambda: None)) is None:
            accepted.close()
            return
        await loop.connect_accepted_socket(
            lambda: GatedProtocol(self._config, self._state, self._gate, connection), accepted
        )

    async def finish(self) -> None:
        """End the WebSockets, and give each other connection a moment for its one request."""
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(GRACE_SECS):
                    while GatedProtocol in map(type, self._state.connections):  # noqa: ASYNC110 - there is no event for it
                        await asyncio.sleep(_POLL_SECS)
        finally:
            self._gate.close_all()
            for task in self._state.tasks:
                task.cancel()
        await asyncio.gather(*self._state.tasks, return_exceptions=True)

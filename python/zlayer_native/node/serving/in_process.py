"""Passes a program's administrative calls to its own server's API, without a port.

`Cluster` and `connect` therefore share both the client's code and the handlers.
"""

import asyncio
import contextlib
import json
import queue
from collections.abc import Callable, Iterator, Mapping
from typing import Any, cast
from urllib.parse import unquote

lazy from starlette.types import Message

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import SERVICE_CHANGE_SECS
from zlayer_native.client.http.target import Address, Secret
from zlayer_native.client.http.transport import Response, Transport, TransportError, request_target
from zlayer_native.errors import ApiError, Closed, CoreStopped
from zlayer_native.node.folder.folder_backend import FolderBackend
from zlayer_native.node.serving.operated_server import OperatedServer
from zlayer_native.node.serving.program_token import ProgramToken
from zlayer_native.system.supervision import start

#: Number of a response's chunks that wait in memory for the calling thread.
_CHUNKS_MAX = 8


class InProcessBackend(FolderBackend):
    """The backend of `connect`, for the server in this process."""

    def __init__(self, operated: OperatedServer) -> None:
        token = operated.program
        self._failed = operated.server.core.failed
        transport = _InProcessTransport(operated, token)
        operated.server.exits.push_async_callback(transport.end_requests)
        address = Address(operated.served.http.url if operated.served else "this server", True)
        super().__init__(_InProcessApi(address, token, transport), operated.server.core)

    def _cluster_error(self, error: ApiError) -> Exception | None:
        if error.code != "core_stopped":
            return None
        return CoreStopped(str(self._failed.result() if self._failed.done() else error))


class _InProcessApi(Api):
    def __init__(
        self, address: Address, token: ProgramToken, transport: _InProcessTransport
    ) -> None:
        self._transport = transport
        secret = Secret(token.secret, "this process")
        super().__init__([address], secret, timeout=SERVICE_CHANGE_SECS)

    def _client(self, address: Address) -> Transport:
        return cast("Transport", self._transport)  # Administration uses only its `request`.


class _InProcessTransport:
    """Runs the requests of other threads in the ASGI application, on the server's loop."""

    def __init__(self, operated: OperatedServer, token: ProgramToken) -> None:
        self._operated = operated
        self._headers = [
            (b"host", b"localhost"),
            (b"authorization", f"Bearer {token.secret}".encode()),
            (b"content-type", b"application/json"),
        ]
        self._loop = operated.loop
        self._handlers: set[asyncio.Task[None]] = set()

    @contextlib.contextmanager
    def request(
        self,
        method: str,
        path: str,
        *,
        timeout: float,
        params: Mapping[str, Any] | None = None,
        body: Mapping[str, Any] | None = None,
    ) -> Iterator[Response]:
        """As `Transport.request`."""
        raw_path, _, query = request_target(path, params).partition("?")
        content = b"" if body is None else json.dumps(body).encode()
        scope = {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "http_version": "1.1",
            "scheme": "http",
            "method": method,
            "path": unquote(raw_path),
            "raw_path": raw_path.encode(),
            "query_string": query.encode(),
            "headers": [*self._headers, (b"content-length", b"%d" % len(content))],
        }
        exchange = _Exchange(content, timeout, self._call_soon)
        self._call_soon(lambda: self._start_handler(scope, exchange))
        try:
            yield Response(exchange.next_message()["status"], exchange.chunks())
        finally:
            with contextlib.suppress(TransportError):
                self._call_soon(exchange.disconnect)

    def _call_soon(self, callback: Callable[[], None]) -> None:
        try:
            self._loop.call_soon_threadsafe(callback)
        except RuntimeError:  # The loop is closed.
            raise TransportError(ConnectionResetError(), is_connected=True) from None

    def _start_handler(self, scope: dict[str, Any], exchange: _Exchange) -> None:
        async def handle() -> None:
            application = await self._operated.ready_application()
            await application(scope, exchange.receive, exchange.send)

        handler = start(handle(), "administration")
        self._handlers.add(handler)
        handler.add_done_callback(self._handlers.discard)
        handler.add_done_callback(exchange.end)

    async def end_requests(self) -> None:
        """Cancel the requests in flight."""
        for handler in self._handlers:
            handler.cancel()
        await asyncio.gather(*self._handlers, return_exceptions=True)


class _Exchange:
    """The ASGI messages of one request, between its handler on the loop and the calling thread."""

    def __init__(
        self, content: bytes, timeout: float, call_soon: Callable[[Callable[[], None]], None]
    ) -> None:
        self._unread: list[Message] = [{"type": "http.request", "body": content}]
        self._timeout = timeout
        self._call_soon = call_soon
        self._sent: queue.SimpleQueue[Message | BaseException] = queue.SimpleQueue()
        self._room = asyncio.Semaphore(_CHUNKS_MAX)
        self._disconnected = asyncio.Event()

    async def receive(self) -> Message:
        if self._unread:
            return self._unread.pop()
        await self._disconnected.wait()
        return {"type": "http.disconnect"}

    async def send(self, message: Message) -> None:
        if not self._disconnected.is_set():
            await self._room.acquire()
            self._sent.put(message)

    def end(self, handler: asyncio.Task[None]) -> None:
        """Fail a thread that still waits for a message after the handler has ended."""
        error = Closed(is_meanwhile=True) if handler.cancelled() else handler.exception()
        self._sent.put(error or TransportError(ConnectionResetError(), is_connected=True))

    def disconnect(self) -> None:
        """Discard the rest of the response. As over HTTP, the handler finishes its work."""
        self._disconnected.set()
        self._room.release()

    def next_message(self) -> Message:
        """Wait in the calling thread for the next message of the response."""
        try:
            message = self._sent.get(timeout=self._timeout)
        except queue.Empty:
            raise TransportError(TimeoutError(), is_connected=True) from None
        if isinstance(message, BaseException):
            raise message
        self._call_soon(self._room.release)
        return message

    def chunks(self) -> Iterator[bytes]:
        """Yield the body of the response in the calling thread."""
        has_more = True
        while has_more:
            message = self.next_message()
            has_more = message.get("more_body", False)
            yield message.get("body", b"")

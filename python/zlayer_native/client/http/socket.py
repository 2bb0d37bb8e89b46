"""The caller's end of a WebSocket of the API."""

import asyncio
import contextlib
import json
from typing import Any, TypedDict
from urllib.parse import urlencode

from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus, WebSocketException

from zlayer_native.client.following.read_backend import is_transient
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.older_server import OlderServer
from zlayer_native.client.request_parts import Query
from zlayer_native.errors import ApiError, Unreachable, ZLayerError
from zlayer_native.model.streams.stream import Stream
from zlayer_native.system.threads import in_thread
lazy from zlayer_native.client.generated.documents import ProblemDocument

#: Read timeout in seconds. The server sends a keepalive every five.
SILENCE_SECS = 30.0
#: Maximum size of a message. A part of a log is less than half of this.
MESSAGE_BYTES_MAX = 32 << 20


class _Item(TypedDict, total=False):
    size: int
    raw: memoryview


class _Message(TypedDict, total=False):
    """The fields of a text message that the socket itself handles."""

    items: list[_Item]
    end: "ProblemDocument"


class _Connect(connect):
    def process_redirect(self, exc: Exception) -> Exception:
        return exc  # Never follow a redirect: it would send the secret to another server.


class Socket(Stream):
    """A WebSocket to the API's current server.

    After a transient error, the API moves on to the next server.
    """

    def __init__(self, api: Api, path: str, query: Query) -> None:
        self._api = api
        self._way = api.way_to()
        base = self._way.address.url.removeprefix("http")
        self._url = f"ws{base}{path}?{urlencode({**api.project_query, **query}, doseq=True)}"
        self._open_secs = min(api.timeout, SILENCE_SECS)
        self._ending: ZLayerError | None = None

    async def connect(self) -> None:
        """Open the connection.

        Raises:
            OSError: there is no connection.
            ApiError: it was refused.
        """
        dialler = self._way.dialler
        route: dict[str, Any] = {"proxy": dialler.proxy}
        with contextlib.ExitStack() as unless_open:
            if not dialler.has_http_proxy:
                # Dial as HTTP requests do: the first address that responds, or through SOCKS.
                plain = await in_thread(
                    lambda: dialler.dial_plain(self._open_secs), lambda late: late.close()
                )
                route = {"sock": unless_open.enter_context(plain)}
            try:
                self._connection = await _Connect(
                    self._url,
                    additional_headers=self._way.headers,
                    ssl=dialler.tls,
                    compression=None,
                    open_timeout=self._open_secs,
                    ping_interval=None,
                    max_size=MESSAGE_BYTES_MAX,
                    max_queue=1,
                    **route,
                )
            except WebSocketException as error:
                raise self._handshake_error(error) from None
            unless_open.pop_all()

    async def send_frame(self, frame: bytes) -> None:  # noqa: D102 - see Stream
        try:
            await self._connection.send(frame)
        except WebSocketException:
            raise self._disconnect_error() from None

    async def receive_frame(self) -> bytes:  # noqa: D102 - see Stream
        if not isinstance(message := await self._receive(), bytes):
            raise ApiError("the server has sent text in place of data", code="not_our_api")
        return message

    async def receive_part(self) -> Any:
        """Wait for the next document. Items that have a `size` get their bytes as `raw`."""
        part: _Message = await self._receive()
        if sized := [item for item in part.get("items", ()) if "size" in item]:
            data = memoryview(await self.receive_frame())
            at = 0
            for item in sized:
                item["raw"] = data[at : (at := at + item.pop("size"))]
        return part

    def close(self) -> None:  # noqa: D102 - see Stream
        with contextlib.suppress(RuntimeError):  # Its event loop is already closed.
            self._connection.transport.abort()

    def end(self, error: ZLayerError) -> None:
        """Close the socket, and raise this error in the tasks that are using it."""
        self._ending = error
        self.close()

    async def _receive(self) -> Any:
        while not (message := self._decoded(await self._next_message())):
            pass
        return message

    async def _next_message(self) -> str | bytes:
        # Wait in two halves, since the first timeout may expire while this process is suspended.
        for _ in range(2):
            try:
                async with asyncio.timeout(SILENCE_SECS / 2):
                    return await self._connection.recv()
            except TimeoutError:
                continue
            except WebSocketException:
                break
        raise self._disconnect_error()

    def _decoded(self, message: str | bytes) -> Any:
        decoded: _Message | bytes = json.loads(message) if isinstance(message, str) else message
        if isinstance(decoded, dict) and (problem := decoded.get("end")):
            raise self._problem(problem["status"], json.dumps(problem).encode())
        return decoded

    def _handshake_error(self, cause: Exception) -> Exception:
        """Return the error for a handshake that has failed."""
        if not isinstance(cause, InvalidStatus):
            return OSError(str(cause))
        error = self._problem(cause.response.status_code, bytes(cause.response.body))
        if error.code == "not_our_api" and not is_transient(error):
            return OlderServer("WebSockets, or a proxy in front of it does not pass them on")
        return error

    def _problem(self, status: int, content: bytes) -> ApiError:
        if is_transient(error := self._api.problem(status, content)):
            self._api.use_next_server(self._way.address)
        return error

    def _disconnect_error(self) -> ZLayerError:
        if self._ending is not None:
            return self._ending
        self._api.use_next_server(address := self._way.address)
        return Unreachable(f"the connection to {address.url} broke", code="stream_broken")

"""The caller's end of a WebSocket of the API."""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import Any, Self
from urllib.parse import urlencode

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import InvalidStatus, WebSocketException

from zlayer_native.api_client.client import Api, Query
from zlayer_native.api_client.compat import OlderServer
from zlayer_native.api_client.target import Address
from zlayer_native.errors import ApiError, Unreachable, ZLayerError
from zlayer_native.following.backend import is_passing
from zlayer_native.streams.stream import Stream

#: Seconds that a server may be silent: it says something every five.
_SILENCE_SECS = 30.0
#: Bytes of a message. A part of the output stays below half of this.
_MESSAGE_BYTES_MAX = 32 << 20


class _Connect(connect):
    def process_redirect(self, exc: Exception) -> Exception:
        return exc  # The secret goes to no other server.


class Socket(Stream):
    """A WebSocket. After an error that may pass, the API turns to the next server."""

    def __init__(self, api: Api, address: Address, connection: ClientConnection) -> None:
        self._api, self._address, self._connection = api, address, connection
        self._ending: ZLayerError | None = None

    @classmethod
    async def open(cls, api: Api, path: str, query: Query) -> Self:
        """Open a WebSocket at the server that is called now.

        Raises:
            OSError: there is no connection.
            ApiError: it was refused.
        """
        address, headers, tls, proxy = api.way_to()
        query = {**api.project_query, **query}
        try:
            connection = await _Connect(
                f"ws{address.url.removeprefix('http')}{path}?{urlencode(query, doseq=True)}",
                additional_headers=headers,
                ssl=tls,
                proxy=proxy,
                compression=None,
                open_timeout=min(api.timeout, _SILENCE_SECS),
                ping_interval=None,
                max_size=_MESSAGE_BYTES_MAX,
                max_queue=1,
            )
        except InvalidStatus as refusal:
            error = api.problem(refusal.response.status_code, bytes(refusal.response.body))
            if is_passing(error):
                api.use_next_server(address)
            elif error.code == "not_our_api":
                error = OlderServer("WebSockets, or a proxy in front of it does not pass them on")
            raise error from None
        except WebSocketException as error:
            raise OSError(str(error)) from None
        return cls(api, address, connection)

    async def send_frame(self, frame: bytes) -> None:  # noqa: D102 - see Stream
        try:
            await self._connection.send(frame)
        except WebSocketException:
            raise self._broken() from None

    async def receive_frame(self) -> bytes:  # noqa: D102 - see Stream
        if not isinstance(message := await self._receive(), bytes):
            raise ApiError("the server has sent text in place of data", code="not_our_api")
        return message

    async def receive_part(self) -> Any:
        """Wait for the next document. Items that have a `size` get their bytes as `raw`."""
        part = await self._receive()
        if sized := [item for item in part.get("items", ()) if "size" in item]:
            data, at = memoryview(await self.receive_frame()), 0
            for item in sized:
                item["raw"] = data[at : (at := at + item.pop("size"))]
        return part

    def close(self) -> None:  # noqa: D102 - see Stream
        self._connection.transport.abort()

    def end(self, error: ZLayerError) -> None:
        """Close it under its users, who get this error."""
        self._ending = error
        with contextlib.suppress(RuntimeError):  # It has ended with its event loop.
            self.close()

    async def _receive(self) -> Any:
        message: Any = None
        while not message:
            message = await self._next_message()
            message = json.loads(message) if isinstance(message, str) else message
        if isinstance(message, dict) and (problem := message.get("end")):
            error = self._api.problem(problem["status"], json.dumps(problem).encode())
            if is_passing(error):
                self._api.use_next_server(self._address)
            raise error
        return message

    async def _next_message(self) -> str | bytes:
        # Twice, since the first time may have passed while this process was suspended.
        for _ in range(2):
            try:
                async with asyncio.timeout(_SILENCE_SECS / 2):
                    return await self._connection.recv()
            except TimeoutError:
                continue
            except WebSocketException:
                break
        raise self._broken()

    def _broken(self) -> ZLayerError:
        if self._ending is not None:
            return self._ending
        self._api.use_next_server(self._address)
        return Unreachable(f"the connection to {self._address.url} broke", code="stream_broken")

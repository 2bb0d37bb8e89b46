"""The caller's end of a WebSocket of the API, on an event loop."""

# ruff: noqa: D102 - see SocketBase

from __future__ import annotations

import contextlib

from websockets.asyncio.client import connect
from websockets.exceptions import WebSocketException

from zlayer_native.client.http.socket_base import MESSAGE_BYTES_MAX, SILENCE_SECS, SocketBase
from zlayer_native.system.time_limits import time_limit


class _Connect(connect):
    def process_redirect(self, exc: Exception) -> Exception:
        return exc  # The secret goes to no other server.


class Socket(SocketBase):
    """A WebSocket."""

    async def connect(self) -> None:
        try:
            self._connection = await _Connect(
                self._url,
                additional_headers=self._way.headers,
                ssl=self._way.dialler.tls,
                proxy=self._way.dialler.proxy,
                compression=None,
                open_timeout=self._open_secs,
                ping_interval=None,
                max_size=MESSAGE_BYTES_MAX,
                max_queue=1,
            )
        except WebSocketException as error:
            raise self._not_opened(error) from None

    async def send_frame(self, frame: bytes) -> None:
        try:
            await self._connection.send(frame)
        except WebSocketException:
            raise self._broken() from None

    def close(self) -> None:
        with contextlib.suppress(RuntimeError):  # It has ended with its event loop.
            self._connection.transport.abort()

    async def _next_message(self) -> str | bytes:
        # Twice, since the first time may have passed while this process was suspended.
        for _ in range(2):
            try:
                async with time_limit(SILENCE_SECS / 2):
                    return await self._connection.recv()
            except TimeoutError:
                continue
            except WebSocketException:
                break
        raise self._broken()

"""HTTP requests to one server, over connections that are kept for the next request.

It uses `http.client`: httpx and urllib3 take longer to import than most commands take in all.
"""

import contextlib
import http.client
import json
import socket
import sys
import time
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, cast
from urllib.parse import quote, urlencode

from zlayer_native.client.http.dialling import Dialler
from zlayer_native.system.network.errors import reason_of
from zlayer_native.system.readiness import is_readable
lazy from zlayer_native.system.windows.waiting import InterruptibleSocket

#: Maximum connect timeout in seconds. Connecting needs no leader, and other servers remain to try.
_CONNECT_SECS_MAX = 10.0
#: Seconds for which an idle connection is reused; less than the server's keep-alive timeout.
_IDLE_SECS = 4.0
#: Maximum number of idle connections.
_IDLE_MAX = 20
_PIECE_BYTES = 256 << 10
#: Characters that are not escaped in a path. Callers have already escaped the names in it.
_OF_PATHS = "%/:@!$&'()*+,;=?"


class TransportError(Exception):
    """A request did not get a complete response.

    Attributes:
        is_connected: there was a connection, so the server may have got the request.
        is_late: the time ran out.
    """

    def __init__(self, cause: Exception, *, is_connected: bool) -> None:
        text = str(cause) or "the connection was closed"
        if isinstance(cause, http.client.IncompleteRead):
            text = "the answer is incomplete"
        elif isinstance(cause, OSError):
            if cause.errno and type(cause).__module__ == "builtins":
                text = reason_of(cause)  # asyncio says "Connect call failed" for any cause.
        else:
            text = "the answer is not HTTP"
        super().__init__(text)
        self.is_connected = is_connected
        self.is_late = isinstance(cause, TimeoutError)


class Response:
    """A status, and a body that can be read once."""

    def __init__(
        self,
        status_code: int,
        pieces: Iterable[bytes],
        headers: http.client.HTTPMessage | None = None,
    ) -> None:
        self.status_code = status_code
        self._pieces = pieces
        self._headers = headers
        self.is_success = 200 <= status_code < 300

    def header(self, name: str) -> str:
        """Return the value of a header; empty if there is none."""
        return "" if self._headers is None else self._headers.get(name, "")

    def iter_bytes(self) -> Iterator[bytes]:
        """Yield the chunks of the body as they arrive; raises `TransportError`."""
        return iter(self._pieces)


class _InterruptibleResponse(http.client.HTTPResponse):
    def __init__(self, sock: socket.socket, *arguments: Any, **options: Any) -> None:
        super().__init__(cast("socket.socket", InterruptibleSocket(sock)), *arguments, **options)


class Transport:
    """The connections to one server. Several threads may use it."""

    def __init__(self, dialler: Dialler, headers: Mapping[str, str]) -> None:
        self.dialler, self._headers = dialler, headers
        self._idle: deque[tuple[socket.socket, float]] = deque()
        self._is_closed = False

    @contextlib.contextmanager
    def request(
        self,
        method: str,
        path: str,
        *,
        timeout: float,
        read_timeout: float | None = None,
        params: Mapping[str, Any] | None = None,
        body: Mapping[str, Any] | None = None,
        content: bytes | Iterable[bytes] | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Iterator[Response]:
        """Send a request with a JSON `body` or other `content`; raises `TransportError`."""
        target = request_target(path, params)
        headers = {**self._headers, **(headers or {})}
        if body is not None:
            content = json.dumps(body, ensure_ascii=False, separators=(",", ":")).encode()
            headers["Content-Type"] = "application/json"
        connection = http.client.HTTPConnection(self.dialler.host, self.dialler.port)
        connection.default_port = 443 if self.dialler.tls else 80
        connection.auto_open = False
        if sys.platform == "win32":
            connection.response_class = _InterruptibleResponse
        with _as_transport_errors(is_connected=False):
            sock = connection.sock = self._take_idle_socket() or self.dialler.dial(
                min(timeout, _CONNECT_SECS_MAX)
            )
        with contextlib.closing(connection):
            with _as_transport_errors(is_connected=True):
                sock.settimeout(timeout)
                try:
                    connection.request(method, target, content, headers)
                except TimeoutError:
                    raise
                except OSError:
                    pass  # A server that rejects a body closes early; its response says why.
                sock.settimeout(read_timeout or timeout)
                response = connection.getresponse()
            with response:
                yield Response(
                    response.status, self._pieces(connection, response), response.headers
                )

    def close(self) -> None:
        """Close the unused connections, and the others when their requests end."""
        self._is_closed = True
        while sock := self._take_idle_socket():
            sock.close()

    def _pieces(
        self, connection: http.client.HTTPConnection, response: http.client.HTTPResponse
    ) -> Iterator[bytes]:
        with _as_transport_errors(is_connected=True):
            while piece := response.read1(_PIECE_BYTES):
                yield piece
            if response.length:
                raise http.client.IncompleteRead(b"")
        response.close()
        if connection.sock and not self._is_closed and len(self._idle) < _IDLE_MAX:
            sock, connection.sock = connection.sock, None
            self._idle.append((sock, time.monotonic()))

    def _take_idle_socket(self) -> socket.socket | None:
        """Take an idle connection that the server has not closed."""
        with contextlib.suppress(IndexError):
            while True:
                sock, since = self._idle.pop()
                if time.monotonic() - since < _IDLE_SECS and not is_readable(sock.fileno()):
                    return sock
                sock.close()
        return None


@contextlib.contextmanager
def _as_transport_errors(*, is_connected: bool) -> Iterator[None]:
    try:
        yield
    except (OSError, http.client.HTTPException) as error:
        raise TransportError(error, is_connected=is_connected) from error


def request_target(path: str, params: Mapping[str, Any] | None) -> str:
    """Return a request's path and query, escaped."""
    return quote(path, _OF_PATHS) + (f"?{query}" if (query := _encoded(params)) else "")


def _encoded(params: Mapping[str, Any] | None) -> str:
    def plain(value: Any) -> Any:
        return "" if value is None else json.dumps(value) if isinstance(value, bool) else value

    return urlencode({name: plain(value) for name, value in (params or {}).items()}, doseq=True)

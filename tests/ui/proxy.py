"""A load balancer that serves HTTPS, for a browser to reach plain servers through."""

import asyncio
import contextlib
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.unit.client.http.https_urls import https

PREFIX = "/cluster"

_BAD_GATEWAY = b"HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"


def _forwarded(head: bytes, server: str) -> bytes:
    """Removes the prefix, and moves `Host` to `X-Forwarded-Host`."""
    request, *headers = head.decode().strip().split("\r\n")
    is_socket = "upgrade: websocket" in map(str.lower, headers)
    kept = [
        f"x-forwarded-{line}" if line.lower().startswith("host:") else line
        for line in headers
        if not line.lower().startswith("connection:")
    ]
    own = [f"host: {server}", f"connection: {'upgrade' if is_socket else 'close'}"]
    return "\r\n".join([request.replace(PREFIX, "", 1), *own, *kept, "", ""]).encode()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


@contextlib.contextmanager
def https_proxy(folder: Path, servers: Sequence[str]) -> Iterator[str]:
    """Passes each request to the first of `servers` that accepts it; yields its URL."""
    _, tls = https(folder, "")

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            head = await reader.readuntil(b"\r\n\r\n")
            for server in servers:
                with contextlib.suppress(ConnectionRefusedError):
                    answers, requests = await asyncio.open_connection(*server.split(":"))
                    requests.write(_forwarded(head, server))
                    await asyncio.gather(_copy(reader, requests), _copy(answers, writer))
                    return
            writer.write(_BAD_GATEWAY)

    # Playwright has an event loop in the test's thread.
    loop, stop = asyncio.new_event_loop(), asyncio.Event()
    thread = threading.Thread(
        target=asyncio.run, args=[stop.wait()], kwargs={"loop_factory": lambda: loop}
    )
    thread.start()
    try:
        starting = asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)
        listener = asyncio.run_coroutine_threadsafe(starting, loop).result()
        yield f"https://127.0.0.1:{listener.sockets[0].getsockname()[1]}{PREFIX}"
        loop.call_soon_threadsafe(listener.close)
        loop.call_soon_threadsafe(listener.abort_clients)
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join()

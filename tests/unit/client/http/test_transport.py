"""Requests and WebSockets: kept connections, TLS, and each kind of proxy."""

import asyncio
import contextlib
import random
import select
import socket
import socketserver
import ssl
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest
from websockets.frames import Frame, Opcode
from websockets.server import ServerProtocol

from tests.patience import PATIENCE
from tests.unit.addresses import NAME
from tests.unit.cli.scripted import said, scripted
from tests.unit.client.http.https_urls import https
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.socket import Socket
from zlayer_native.errors import Unreachable


def api_at(addr: str, ca: Path | None = None) -> Api:
    return Remote(addr, None, ca, PATIENCE, token="zlat_a-secret-of-this-test").connect()


@contextlib.contextmanager
def serving(handler: type, tls: ssl.SSLContext | None = None) -> Iterator[int]:
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def proxy_to(port: int, asked: list[bytes]) -> type:
    """An HTTP and SOCKS 5 proxy that leads to one port, whatever it is asked for."""

    class Proxy(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            near = self.request
            head = near.recv(4096)
            if head[0] == 5:
                for reply in (b"\5\2", b"\1\0"):
                    near.sendall(reply)
                    head += near.recv(4096)
            asked.append(head)
            near.sendall(b"\5\0\0\1" + bytes(6) if head[0] == 5 else b"HTTP/1.1 200 OK\r\n\r\n")
            with socket.create_connection(("127.0.0.1", port)) as far, contextlib.suppress(OSError):
                while data := (one := select.select([near, far], [], [])[0][0]).recv(65536):
                    (far if one is near else near).sendall(data)

    return Proxy


class Echo(socketserver.BaseRequestHandler):
    """Returns each message in two fragments, and reads nothing while it can't send."""

    def handle(self) -> None:
        protocol = ServerProtocol(max_size=None)
        with contextlib.suppress(OSError):
            while data := self.request.recv(65536):
                protocol.receive_data(data)
                for event in protocol.events_received():
                    if not isinstance(event, Frame):
                        protocol.send_response(protocol.accept(event))
                    elif event.opcode is Opcode.BINARY:
                        protocol.send_binary(event.data[:3], fin=False)
                        protocol.send_continuation(event.data[3:], fin=True)
                self.request.sendall(b"".join(protocol.data_to_send()))


def echoed(api: Api, frames: list[bytes]) -> list[bytes]:
    """Sends all frames without waiting for any to come back, and returns what does."""

    async def send(own: Socket) -> None:
        for frame in frames:
            await own.send_frame(frame)

    async def exchange() -> list[bytes]:
        await (own := Socket(api, "/", {})).connect()
        with own:
            sending = asyncio.create_task(send(own))
            received = [await own.receive_frame() for _ in frames]
            await sending
        return received

    return asyncio.run(exchange())


@pytest.mark.parametrize("scheme", ["http", "https", "socks5"])
def test_through_a_proxy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, scheme: str) -> None:
    (tmp_path / "proxy").mkdir()
    (ca, tls), (proxy_ca, proxy_tls) = https(tmp_path, NAME), https(tmp_path / "proxy", "")
    monkeypatch.setenv("SSL_CERT_FILE", str(proxy_ca))
    monkeypatch.setenv("no_proxy", "")
    asked: list[bytes] = []

    @contextlib.contextmanager
    def api_for(port: int, name: str = NAME) -> Iterator[Api]:
        with serving(proxy_to(port, asked), proxy_tls if scheme == "https" else None) as own:
            monkeypatch.setenv("https_proxy", f"{scheme}://ada:a%40b@127.0.0.1:{own}")
            with api_at(f"{name}:3669", ca) as api:
                yield api

    with scripted([said({"n": 1})], tls) as server:
        with (
            api_for(server.port, "other.invalid") as api,
            pytest.raises(Unreachable, match="valid for"),
        ):
            api.get("/a")
        with api_for(server.port) as api:
            assert api.get("/a") == {"n": 1}
    assert NAME.encode() in asked[-1]
    assert (b"a@b" if scheme == "socks5" else b"Basic YWRhOmFAYg==") in asked[-1]
    assert b"zlat_" not in asked[-1]
    with serving(Echo, tls) as port, api_for(port) as api:
        frames = [bytes(size) for size in range(1, 200_000, 9973)]
        assert echoed(api, frames) == frames


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_more_is_sent_than_buffers_hold_while_it_comes_back(tmp_path: Path, scheme: str) -> None:
    ca, tls = https(tmp_path, "")
    frames = [random.Random(number).randbytes(500_000) for number in range(60)]
    with (
        serving(Echo, tls if scheme == "https" else None) as port,
        api_at(f"{scheme}://127.0.0.1:{port}", ca) as api,
    ):
        assert echoed(api, frames) == frames


async def test_a_silent_server_ends_a_socket(monkeypatch: pytest.MonkeyPatch) -> None:
    with serving(Echo) as port, api_at(f"127.0.0.1:{port}") as api:
        await (own := Socket(api, "/", {})).connect()
        monkeypatch.setattr(f"{Socket.__module__}.SILENCE_SECS", 0.05)
        with own, pytest.raises(Unreachable, match="broke"):
            await own.receive_frame()
        await asyncio.sleep(0)  # The connection closes, so that the server can end.


def test_a_connection_is_kept_until_the_server_closes_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zlayer_native.client.http.transport._IDLE_SECS", PATIENCE)
    connections = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_DELETE(self) -> None:
            connections.append(self.connection)
            self.wfile.write(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}")

    with serving(Handler) as port, api_at(f"127.0.0.1:{port}") as api:
        assert api.delete("/a") == api.delete("/a") == {}
        connections[0].shutdown(socket.SHUT_RDWR)
        assert api.delete("/a") == {}
    assert connections[0] is connections[1] is not connections[2]

"""The HTTP port on real sockets: floods, stalled readers, certificates, and its own end."""

import asyncio
import contextlib
import resource
import socket
import ssl
import time
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization

from tests.patience import PATIENCE
from tests.ports import free_port
from tests.unit.api.api import EVENTS, NODES, Api, running_api
from tests.unit.cli.certificates import self_signed
from zlayer_native.api import Scope
from zlayer_native.api.routes import events
from zlayer_native.errors import ConfigError
from zlayer_native.node.config import HttpConfig
from zlayer_native.node.serving.http import acceptor as http_acceptor
from zlayer_native.node.serving.http import gate as http_gate
from zlayer_native.node.serving.http import listener as http_listener
from zlayer_native.node.serving.http.gate import HttpGate, Phase
from zlayer_native.node.serving.http.listener import HttpListener
from zlayer_native.node.serving.http.tls_files import tls_context


@dataclass
class Running:
    api: Api
    listener: HttpListener

    @property
    def address(self) -> tuple[str, int]:
        host, port = self.listener.address.rsplit(":", 1)
        return host, int(port)

    def connect(self, source: str = "127.0.0.1") -> socket.socket:
        return socket.create_connection(self.address, source_address=(source, 0))

    async def get(self, path: str, scope: Scope | None = None) -> httpx.Response:
        """A call over a connection of its own."""
        headers = self.api.bearer(scope) if scope else {}
        # There is no TLS to verify, and loading the system's certificates takes longer than a call.
        options = {"base_url": self.listener.url, "timeout": 20, "verify": False}
        async with httpx.AsyncClient(**options) as client:
            return await client.get(path, headers=headers)

    def stream(self) -> socket.socket:
        """A connection with an event stream on it."""
        bearer = self.api.bearer(Scope.READ)["authorization"]
        connected = self.connect()
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        head = f"GET {EVENTS}?follow=1 HTTP/1.1\r\nHost: localhost\r\nAuthorization: {bearer}\r\n"
        connected.sendall(f"{head}\r\n".encode())
        return connected

    async def until(self, check: Callable[[], Any]) -> None:
        async with asyncio.timeout(PATIENCE):
            while not check():  # noqa: ASYNC110 - nothing to wait on
                await asyncio.sleep(0.01)


@contextlib.asynccontextmanager
async def running(gate: HttpGate | None = None, **http: Any) -> AsyncIterator[Running]:
    listener = HttpListener.bind(HttpConfig(bind="127.0.0.1:0", **http))
    if gate is not None:
        listener.gate = gate
    async with running_api(metrics=lambda: listener.gate.metrics()) as api:
        listener.start(api.app)
        try:
            yield Running(api, listener)
        finally:
            api.options.stopping.set()
            await listener.stop()


@pytest.fixture
def many_files() -> Iterator[None]:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < 4096:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(4096, hard), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


async def test_silent_sockets_do_not_block_other_clients(many_files: None) -> None:
    async with running(HttpGate(total_max=512, source_max=128)) as server:
        sources = ["127.0.0.1"] * 600 + [f"127.0.0.{n}" for n in (2, 3, 4) for _ in range(64)]
        with contextlib.ExitStack() as held:
            waits = []
            for start in range(0, len(sources), 50):
                for source in sources[start : start + 50]:
                    held.enter_context(await asyncio.to_thread(server.connect, source))
                began = time.monotonic()
                for path, scope in (("/health", None), ("/readyz", None), (NODES, Scope.READ)):
                    assert (await server.get(path, scope)).status_code == 200
                waits.append(time.monotonic() - began)
            assert sorted(waits)[len(waits) // 2] < 2  # Three calls; minutes before.
            closed = server.listener.gate.closed
            assert closed["source_limit"] + closed["no_request"] > 0
            metrics = await server.get("/metrics", Scope.READ)
            assert 'zlayer_http_closed_by_reason_total{reason="' in metrics.text


async def test_a_name_is_listened_on_at_all_its_addresses_that_are_here(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    port = free_port()
    # The last one is for documentation: no machine has it.
    hosts = ("127.77.2.1", "127.77.2.2", "192.0.2.1")
    found = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (host, port)) for host in hosts]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)
    listener = HttpListener.bind(HttpConfig(bind=f"localhost:{port}"))
    monkeypatch.undo()
    async with running_api() as api:
        listener.start(api.app)
        try:
            for host in hosts[:2]:
                async with httpx.AsyncClient(timeout=PATIENCE) as client:
                    answer = await client.get(f"http://{host}:{port}/health")
                assert answer.status_code in (200, 421)
        finally:
            await listener.stop()


async def test_a_connection_with_no_request_or_half_a_header_is_closed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(http_gate._LIMITS, Phase.OPENING, (0.3, "no_request"))
    monkeypatch.setitem(http_gate._LIMITS, Phase.HEAD, (0.3, "slow_head"))
    async with running() as server:
        with server.connect() as silent, server.connect() as slow:
            slow.sendall(b"GET /health HTTP/1.1\r\nHost: localh")
            for each in (silent, slow):
                with contextlib.suppress(ConnectionError):
                    assert await asyncio.to_thread(each.recv, 1) == b""
        assert server.listener.gate.closed == {"no_request": 1, "slow_head": 1}


async def test_a_body_that_does_not_come_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(http_gate._LIMITS, Phase.BODY, (0.3, "slow_body"))
    async with running() as server:
        bearer = server.api.bearer(Scope.ADMIN)["authorization"]
        head = f"POST /api/v1/cluster/tokens HTTP/1.1\r\nHost: localhost\r\nAuthorization: {bearer}"
        with server.connect() as slow:
            slow.sendall(f"{head}\r\nContent-Length: 9\r\n\r\n{{".encode())
            with contextlib.suppress(ConnectionError):
                assert await asyncio.to_thread(slow.recv, 1) == b""
        assert server.listener.gate.closed == {"slow_body": 1}


async def test_health_answers_while_every_connection_is_busy() -> None:
    async with running(HttpGate(total_max=3, source_max=2)) as server:
        with server.stream() as first, server.stream() as second:
            for each in (first, second):
                assert await asyncio.to_thread(each.recv, 12) == b"HTTP/1.1 200"
            for path in ("/health", "/readyz"):
                assert (await server.get(path)).status_code == 200
            refused = await server.get(NODES, Scope.READ)
            assert (refused.status_code, refused.json()["code"]) == (503, "busy")
        await server.until(lambda: not server.listener.gate.metrics()["http_connections"])
        assert (await server.get(NODES, Scope.READ)).status_code == 200


async def test_an_unread_stream_is_closed_and_frees_its_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(events, "SEND_TIMEOUT", 0.3)
    monkeypatch.setitem(http_gate._LIMITS, Phase.CLOSING, (0.3, "unread"))
    async with running() as server:
        for _ in range(4000):
            server.api.core.happen(detail="x" * 5000)
        with contextlib.ExitStack() as readers:
            for _ in range(5):
                readers.enter_context(server.stream())
            gate = server.listener.gate
            await server.until(lambda: gate.closed["unread"] == 5)
            assert gate.metrics()["http_connections"] == 0
            assert (await server.get("/health")).status_code == 200


async def test_descriptors_are_left_for_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    monkeypatch.setattr(http_acceptor, "_DESCRIPTORS_RESERVED", soft)
    async with running() as server:
        with server.connect() as turned_away:
            assert await asyncio.to_thread(turned_away.recv, 1) == b""
        assert server.listener.gate.closed == {"no_descriptors": 1}
        monkeypatch.setattr(http_acceptor, "_DESCRIPTORS_RESERVED", 0)
        assert (await server.get("/health")).status_code == 200


async def test_the_end_of_the_server_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    async with running() as server:
        failed = asyncio.create_task(server.listener.wait_failed())

        async def fail(*_: Any) -> bool:
            raise RuntimeError("no ticks left")

        # Of this server alone: others run in threads beside it.
        monkeypatch.setattr(http_listener._Uvicorn, "on_tick", fail)
        async with asyncio.timeout(PATIENCE):
            assert "no ticks left" in str(await failed)


async def test_a_new_certificate_is_served_without_a_restart(tmp_path: Path) -> None:
    old, new = self_signed(tmp_path, "old"), self_signed(tmp_path, "new")
    files = tmp_path / "cert.pem", tmp_path / "key.pem"
    for pair, target in zip(old, files, strict=True):
        target.write_bytes(pair.read_bytes())
    named = HttpConfig(cert_file=files[0], key_file=files[1])
    async with running(cert_file=files[0], key_file=files[1]) as server:
        assert await served_by(server) == ssl.PEM_cert_to_DER_cert(old[0].read_text())
        files[0].write_text("no certificate")
        server.listener.reload(named)
        assert await served_by(server) == ssl.PEM_cert_to_DER_cert(old[0].read_text())
        for pair, target in zip(new, files, strict=True):
            target.write_bytes(pair.read_bytes())
        server.listener.reload(named)
        assert await served_by(server) == ssl.PEM_cert_to_DER_cert(new[0].read_text())
        ends = x509.load_pem_x509_certificate(new[0].read_bytes()).not_valid_after_utc
        assert server.listener.certificate_not_after == ends
        told = server.listener.metrics()
        assert told["certificate_http_expires_seconds"] == ends.timestamp()


def test_an_encrypted_key_is_rejected_without_a_prompt(tmp_path: Path) -> None:
    cert_file, key_file = self_signed(tmp_path, "api")
    key = serialization.load_pem_private_key(key_file.read_bytes(), None)
    sealed = serialization.BestAvailableEncryption(b"secret")
    key_file.write_bytes(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, sealed)
    )
    with pytest.raises(ConfigError, match="has a passphrase; write it without one"):
        tls_context(cert_file, key_file)


@pytest.mark.parametrize(
    ("broken", "text", "told"),
    [
        ("cert", "cut", r"http\.cert_file \S+api-cert.pem holds no readable certificate"),
        ("key", "cut", r"http\.key_file \S+api-key.pem holds no readable private key"),
        ("key", "other", r"http\.key_file \S+api-key.pem is not the key of http\.cert_file"),
        ("key", "", r"http\.key_file \S+api-key.pem: No such file"),
    ],
)
def test_the_file_at_fault_is_named(tmp_path: Path, broken: str, text: str, told: str) -> None:
    pair = self_signed(tmp_path, "api")
    file = pair[broken == "key"]
    if text == "other":
        file.write_bytes(self_signed(tmp_path, "other")[1].read_bytes())
    elif text:
        file.write_bytes(file.read_bytes()[:80])
    else:
        file.unlink()
    with pytest.raises(ConfigError, match=told):
        tls_context(*pair)


async def test_tls_handshakes_that_do_not_come_are_closed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(http_gate._LIMITS, Phase.OPENING, (0.3, "no_request"))
    cert, key = self_signed(tmp_path, "a")
    async with running(cert_file=cert, key_file=key) as server:
        with server.connect() as silent, contextlib.suppress(ConnectionError):
            assert await asyncio.to_thread(silent.recv, 1) == b""
        assert server.listener.gate.closed["no_request"] == 1


async def served_by(server: Running) -> bytes:
    """The certificate that a new connection is shown."""

    def shown() -> bytes:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        with server.connect() as plain, context.wrap_socket(plain) as wrapped:
            certificate = wrapped.getpeercert(binary_form=True)
            assert certificate
            return certificate

    return await asyncio.to_thread(shown)

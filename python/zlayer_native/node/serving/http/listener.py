"""HTTP server of the API: its socket and uvicorn, as a part of a larger process."""

import asyncio
import contextlib
import resource
import socket
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import cast

from starlette.applications import Starlette
from starlette.types import ASGIApp
from uvicorn.config import Config
from uvicorn.server import Server, ServerState

from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.model.scalars.addresses import is_loopback, split
from zlayer_native.model.streams.frames import FRAME_BYTES_MAX
from zlayer_native.node.config import HttpConfig
from zlayer_native.node.serving.http.acceptor import HttpAcceptor
from zlayer_native.node.serving.http.gate import TOTAL_MAX, HttpGate
from zlayer_native.node.serving.http.handover import Handover
from zlayer_native.node.serving.http.issued_tls import IssuedTls
from zlayer_native.node.serving.http.protocol import GatedProtocol
from zlayer_native.node.serving.http.sockets import bind_all
from zlayer_native.node.serving.http.tls_files import TlsFiles
from zlayer_native.system.supervision import start

#: Minimum connection cap, however low the descriptor limit is.
_TOTAL_MIN = 16
#: Seconds between checks of the connections' deadlines.
_SWEEP_SECS = 0.25
#: Seconds between updates of the cached `Date` header.
_DATE_SECS = 1.0
_KEEP_ALIVE_SECS = 15
#: Seconds that requests in flight get to finish when the server stops.
GRACE_SECS = 2
#: Maximum size of a request's line and headers, in bytes.
_HEAD_BYTES_MAX = 32 * 1024


class _UvicornConfig(Config):
    def configure_logging(self) -> None:
        """Change no logger: a program that embeds the server may run under uvicorn itself."""


def uvicorn_config(app: ASGIApp) -> Config:
    """Return the loaded settings of the HTTP server."""
    config = _UvicornConfig(
        app,
        http="h11",
        ws="none",  # `GatedProtocol` provides its own.
        ws_max_size=FRAME_BYTES_MAX + 4,
        ws_ping_interval=None,
        ws_per_message_deflate=False,
        lifespan="off",
        server_header=False,
        proxy_headers=False,
        timeout_keep_alive=_KEEP_ALIVE_SECS,
        timeout_graceful_shutdown=GRACE_SECS,
        h11_max_incomplete_event_size=_HEAD_BYTES_MAX,
    )
    config.load()
    return config


class _Uvicorn(Server):
    def __init__(self, config: Config) -> None:
        super().__init__(config)
        self._stopping = asyncio.Event()

    def ask_to_stop(self) -> None:
        """Make `serve` reject new requests, finish those in flight, and return."""
        self.should_exit = True
        self._stopping.set()

    async def main_loop(self) -> None:
        """Refresh the `Date` header every second, until `ask_to_stop`.

        uvicorn's own loop wakes up ten times as often, to check whether it should stop.
        """
        while not await self.on_tick(0):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_DATE_SECS):
                    await self._stopping.wait()

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Install no signal handlers, because the process handles signals itself."""
        yield


class HttpListener:
    """Serves an ASGI application. Create it with `bind`, before anything else starts.

    Args:
        bound: a listening socket for each address.
        config: the configuration.
    """

    def __init__(self, bound: list[socket.socket], config: HttpConfig) -> None:
        self._sockets: list[socket.socket | Handover] = [*bound]
        #: `host:port` for clients on this machine: that of the first socket.
        self.address = _local_address(bound[0]) if bound else ""
        self._config = config
        self._server: _Uvicorn | None = None
        self._acceptors: list[HttpAcceptor] = []
        self._accept: Callable[[socket.socket | Handover], None] = lambda _: None
        self._tls: TlsFiles | IssuedTls | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        #: Admits connections and counts those that it turned away.
        self.gate = _new_gate()

    @classmethod
    def bind(cls, config: HttpConfig) -> HttpListener:
        """Bind the configured address. For a host name, bind all of its local addresses.

        Raises:
            ConfigError: it can't be used.
        """
        host, port = split(config.bind)
        try:
            return cls(bind_all(host, port), config)
        except OSError as error:
            raise ConfigError(
                f"http.bind: can't listen on {config.bind}: {error.strerror or error};"
                " choose another address with --http or http.bind"
            ) from error

    def add(self, address: str, handover: Handover | None = None) -> None:
        """Listen on another address too.

        Args:
            address: `host:port`.
            handover: supplies the connections, if the core listens at that address.

        Raises:
            OSError: the address can't be used.
        """
        added: list[socket.socket | Handover] = (
            [handover] if handover else [*bind_all(*split(address))]
        )
        self._sockets += added
        for listening in added:
            self._accept(listening)
        self.address = self.address or address

    @property
    def url(self) -> str:
        """URL for clients on this machine."""
        is_tls = self._config.cert_file or not is_loopback(split(self.address)[0])
        return f"{'https' if is_tls else 'http'}://{self.address}"

    @property
    def certificate_not_after(self) -> datetime | None:
        """Expiry of the certificate presented to new connections; None without TLS."""
        return self._tls.not_after if self._tls else None

    def metrics(self) -> dict[str, float]:
        """Return counters and gauges by name."""
        metrics: dict[str, float] = {**self.gate.metrics()}
        if self._tls is not None:
            metrics["certificate_http_expires_seconds"] = self._tls.not_after.timestamp()
        return metrics

    def start(self, app: Starlette, issued: IssuedTls | None = None) -> None:
        """Start to serve.

        Args:
            app: the application.
            issued: TLS to use if the operator configured no certificate. It is optional over
                loopback.

        Raises:
            ConfigError: certificate or key can't be used.
        """
        config = uvicorn_config(app)
        if self._config.cert_file and self._config.key_file:
            self._tls = TlsFiles(self._config.cert_file, self._config.key_file)
        else:
            self._tls = issued
        self._server = _Uvicorn(config)
        state = self._server.server_state

        def accept(listening: socket.socket | Handover) -> None:
            if isinstance(listening, Handover):
                listening.remove_others()
            acceptor = HttpAcceptor(
                listening,
                self.gate,
                lambda connection: GatedProtocol(config, state, self.gate, connection),
                self._tls.context if self._tls else None,
                is_plain_allowed=self._tls is issued,
            )
            acceptor.start()
            self._acceptors.append(acceptor)

        self._accept = accept
        for listening in self._sockets:
            accept(listening)
        self._tasks = {
            start(self._server.serve([]), "http"),
            start(self._sweep(state), "http deadlines"),
        }

    async def _sweep(self, state: ServerState) -> None:
        loop = asyncio.get_running_loop()
        while True:
            await self.gate.is_used.wait()
            # Take the time before sleeping, and compare the clients' deadlines with that time. The
            # event loop reads the sockets during the sleep, so a client does not time out just
            # because the loop was too busy to read its data.
            began = loop.time()
            await asyncio.sleep(_SWEEP_SECS)
            for protocol in list(state.connections):
                cast("GatedProtocol", protocol).refresh()
            self.gate.sweep(began)

    async def wait_failed(self) -> ZLayerError:
        """Wait until one of the server's tasks ends unexpectedly, and return the error."""
        ended, _ = await asyncio.wait(self._tasks, return_when=asyncio.FIRST_COMPLETED)
        task = ended.pop()
        reason = "cancelled" if task.cancelled() else task.exception() or "it returned"
        return ZLayerError(f"the HTTP API has stopped ({task.get_name()}): {reason}")

    def reload(self, config: HttpConfig) -> None:
        """Read certificate and key again, from the files that `config` names."""
        if isinstance(self._tls, TlsFiles) and config.cert_file and config.key_file:
            self._tls.reload(config.cert_file, config.key_file)

    async def stop(self) -> None:
        """Refuse new requests, give those in flight a moment, and close the sockets."""
        for acceptor in self._acceptors:
            await acceptor.stop()
        if self._server is not None:
            self._server.ask_to_stop()
            serving = [task for task in self._tasks if task.get_name() == "http"]
            await asyncio.gather(*serving, return_exceptions=True)
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self.gate.close_all()
        for listening in self._sockets:
            listening.close()


def _local_address(listening: socket.socket) -> str:
    host, port = listening.getsockname()[:2]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _new_gate() -> HttpGate:
    """Create a gate that uses at most a quarter of the process's descriptors."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return HttpGate()
    total = max(_TOTAL_MIN, min(TOTAL_MAX, soft // 4))
    return HttpGate(total_max=total, source_max=total // 2)

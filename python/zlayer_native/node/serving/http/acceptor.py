"""Accepts TCP connections, applies the limits of `HttpGate`, and passes them on to uvicorn."""

import asyncio
import contextlib
import errno
import ipaddress
import resource
import socket
import ssl
from collections.abc import Callable

from zlayer_native.node.serving.http.gate import FIRST_BYTE_SECS, Connection, HttpGate
from zlayer_native.node.serving.http.handover import Handover
from zlayer_native.system.supervision import spawn

#: Connections to accept before yielding to the event loop, so that earlier ones get read.
_BATCH = 16
#: Descriptors that HTTP leaves free, for the control log and the workers' port.
_DESCRIPTORS_RESERVED = 64
#: Seconds to wait when the process or the system is out of descriptors or memory.
_EXHAUSTED_PAUSE_SECS = 0.2
_EXHAUSTED = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})
#: First byte of a TLS connection.
_TLS_HANDSHAKE = b"\x16"


class HttpAcceptor:
    """Acceptor on one listening socket.

    Args:
        listening: a non-blocking socket; its owner closes it.
        gate: admits connections.
        protocol: makes the protocol of an admitted connection.
        tls: returns the TLS context for a handshake; None for plain HTTP.
        is_plain_allowed: whether loopback connections may use plain HTTP even though TLS is
            configured.
    """

    def __init__(
        self,
        listening: socket.socket | Handover,
        gate: HttpGate,
        protocol: Callable[[Connection], asyncio.Protocol],
        tls: Callable[[], ssl.SSLContext] | None,
        *,
        is_plain_allowed: bool = False,
    ) -> None:
        self._socket = listening
        self._gate = gate
        self._protocol = protocol
        self._tls = tls
        self._is_plain_allowed = is_plain_allowed
        self._loop = asyncio.get_running_loop()
        self._tasks: set[asyncio.Task[None]] = set()
        self._pause: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Start accepting connections."""
        self._pause = None
        self._loop.add_reader(self._socket.fileno(), self._accept)

    async def stop(self) -> None:
        """Stop accepting, and cancel the handshakes in progress."""
        if self._pause is not None:
            self._pause.cancel()
        self._loop.remove_reader(self._socket.fileno())
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _accept(self) -> None:
        for _ in range(_BATCH):
            try:
                accepted, address = self._socket.accept()
            except BlockingIOError, InterruptedError:
                return
            except OSError as error:
                if error.errno in _EXHAUSTED:
                    self._gate.closed["no_descriptors"] += 1
                    self._loop.remove_reader(self._socket.fileno())
                    self._pause = self._loop.call_later(_EXHAUSTED_PAUSE_SECS, self.start)
                    return
                continue  # This client has already disconnected; try the next.
            self._admit(accepted, source_of(address[0]))

    def _admit(self, accepted: socket.socket, source: str) -> None:
        # The kernel assigns the lowest free descriptor, so all lower ones are in use.
        soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        if soft != resource.RLIM_INFINITY and accepted.fileno() >= soft - _DESCRIPTORS_RESERVED:
            self._gate.closed["no_descriptors"] += 1
            accepted.close()
            return

        def abort() -> None:  # Used until the protocol has a transport.
            with contextlib.suppress(OSError):
                accepted.shutdown(socket.SHUT_RDWR)

        connection = self._gate.admit(source, self._loop.time(), abort)
        if connection is None:
            accepted.close()
            return
        accepted.setblocking(False)
        task = spawn(self._serve(accepted, connection), "http connection")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _serve(self, accepted: socket.socket, connection: Connection) -> None:
        try:
            tls = None if await self._is_plain(accepted) else self._tls
            await self._loop.connect_accepted_socket(
                lambda: self._protocol(connection),
                accepted,
                ssl=tls() if tls else None,
                ssl_handshake_timeout=FIRST_BYTE_SECS if tls else None,
            )
        except OSError:  # Includes `SSLError`.
            self._gate.closed["handshake"] += 1
            self._gate.forget(connection)
            accepted.close()
        except asyncio.CancelledError:
            self._gate.forget(connection)
            accepted.close()
            raise

    async def _is_plain(self, accepted: socket.socket) -> bool:
        """Whether the connection is allowed to skip TLS, and does. The gate limits the wait."""
        if self._tls is None:
            return True
        if not (self._is_plain_allowed and _ip(accepted.getsockname()[0]).is_loopback):
            return False
        has_sent = asyncio.Event()
        self._loop.add_reader(accepted.fileno(), has_sent.set)
        try:
            await has_sent.wait()
        finally:
            self._loop.remove_reader(accepted.fileno())
        return accepted.recv(1, socket.MSG_PEEK) != _TLS_HANDSHAKE


def _ip(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    address = ipaddress.ip_address(host.partition("%")[0])
    return getattr(address, "ipv4_mapped", None) or address


def source_of(host: str) -> str:
    """Return the source that limits apply to: an IPv4 address, or an IPv6 address's /64."""
    address = _ip(host)
    if isinstance(address, ipaddress.IPv4Address):
        return str(address)
    return str(ipaddress.ip_network((address, 64), strict=False))

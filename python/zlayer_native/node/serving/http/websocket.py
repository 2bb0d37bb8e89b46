"""uvicorn's WebSocket protocol, extended to report each connection's state to `HttpGate`."""

import contextlib
import socket
from typing import Any

from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

from zlayer_native.node.serving.http.gate import Connection, HttpGate, Phase

#: Unanswered retransmissions, and zero-window probes, after which a caller is considered gone:
#: about half a minute. A caller that merely stops reading, as under `| less`, still acknowledges.
_RETRANSMITS_MAX, _PROBES_MAX = 7, 4


class GatedSocket(WebSocketsSansIOProtocol):
    """Protocol that keeps its `Connection` up to date."""

    def __init__(self, gate: HttpGate, connection: Connection, **arguments: Any) -> None:
        super().__init__(**arguments)
        self._gate, self._connection = gate, connection
        connection.unsent = 0

    def connection_lost(self, exc: Exception | None) -> None:
        """Release the connection's slot at the gate."""
        self._gate.forget(self._connection)
        super().connection_lost(exc)

    async def send(self, message: Any) -> None:
        """Send a message. Mark a rejected handshake as complete, or uvicorn would log an error."""
        await super().send(message)
        if self.initial_response is not None and self.close_sent:
            self.handshake_complete = True

    def refresh(self) -> None:
        """Update the phase, and close the connection if the caller's machine is unreachable."""
        phase = Phase.CLOSING if self.transport.is_closing() else Phase.BUSY
        self._connection.enter(phase, self.loop.time())
        with contextlib.suppress(OSError, AttributeError):  # The socket is closed.
            tcp_socket = self.transport.get_extra_info("socket")
            _, _, retransmits, probes = tcp_socket.getsockopt(
                socket.IPPROTO_TCP, socket.TCP_INFO, 4
            )
            if retransmits >= _RETRANSMITS_MAX or probes >= _PROBES_MAX:
                self._gate.close(self._connection, "unread")

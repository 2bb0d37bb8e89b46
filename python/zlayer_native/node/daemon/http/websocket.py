"""uvicorn's WebSocket protocol on a connection that the gate watches."""

from __future__ import annotations

import contextlib
import socket
from typing import Any

from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

from zlayer_native.node.daemon.http.gate import Connection, HttpGate, Phase

#: Unanswered retransmissions, and probes of a closed window, after which a caller counts as gone:
#: about half a minute. A caller that only does not read, as under `| less`, still answers.
_RETRANSMITS_MAX, _PROBES_MAX = 7, 4


class GatedSocket(WebSocketsSansIOProtocol):
    """Protocol that keeps its `Connection` up to date."""

    def __init__(self, gate: HttpGate, connection: Connection, **arguments: Any) -> None:
        super().__init__(**arguments)
        self._gate, self._connection = gate, connection
        connection.unsent = 0

    def connection_lost(self, exc: Exception | None) -> None:
        """Give the place free."""
        self._gate.forget(self._connection)
        super().connection_lost(exc)

    async def send(self, message: Any) -> None:
        """Send a message. A refusal ends the handshake too: uvicorn would log it as an error."""
        await super().send(message)
        if self.initial_response is not None and self.close_sent:
            self.handshake_complete = True

    def look(self) -> None:
        """Note the phase, and close the connection if the caller's machine is gone."""
        phase = Phase.CLOSING if self.transport.is_closing() else Phase.BUSY
        self._connection.enter(phase, self.loop.time())
        with contextlib.suppress(OSError, AttributeError):  # It is closed.
            own = self.transport.get_extra_info("socket")
            _, _, retransmits, probes = own.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 4)
            if retransmits >= _RETRANSMITS_MAX or probes >= _PROBES_MAX:
                self._gate.close(self._connection, "unread")

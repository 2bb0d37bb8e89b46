"""uvicorn's HTTP/1.1 protocol, extended to report each connection's state to `HttpGate`."""

import asyncio
import logging
from typing import Any, cast

from uvicorn.config import Config
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from zlayer_native.node.serving.http.gate import Connection, HttpGate, Phase
lazy from zlayer_native.node.serving.http.websocket import GatedSocket

#: In place of `uvicorn.error`, which prints in a program that has not configured logging.
UVICORN_LOGGER = logging.getLogger("zlayer.http")


class GatedProtocol(H11Protocol):
    """Protocol that keeps its `Connection` up to date."""

    def __init__(
        self, config: Config, state: ServerState, gate: HttpGate, connection: Connection
    ) -> None:
        # Lets the application see whether this is a reserve connection.
        shared = {"is_reserve": connection.is_reserve, "note_progress": self._note_progress}
        super().__init__(config, state, shared)
        self.access_log = False  # The API has its audit log.
        self.logger = UVICORN_LOGGER
        self._gate = gate
        self._connection = connection
        self._is_head_begun = False
        self._requests = 0
        self.ws_protocol_class = cast("Any", self._upgrade)

    def _upgrade(self, **arguments: Any) -> asyncio.Protocol:
        self.refresh = (upgraded := GatedSocket(self._gate, self._connection, **arguments)).refresh  # type: ignore[method-assign]
        upgraded.logger = UVICORN_LOGGER
        return upgraded

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """Attach the transport to the gate's connection."""
        super().connection_made(transport)
        self._connection.abort = transport.abort
        if not self._gate.is_open(self._connection):  # Evicted during its handshake.
            transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        """Release the connection's slot at the gate."""
        self._gate.forget(self._connection)
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Process received data, and track whether a request has started."""
        before = self.cycle
        self._is_head_begun = True
        super().data_received(data)
        if self.cycle is not before:
            self._is_head_begun = False
        self.refresh()

    def on_response_complete(self) -> None:
        """Record that the request is done."""
        self._is_head_begun = False
        self._requests += 1
        super().on_response_complete()
        self.refresh()

    def refresh(self) -> None:
        """Update the connection's phase, and whether the client is reading its response."""
        now = self.loop.time()
        connection = self._connection
        connection.enter(self._phase(), now)
        unsent = self.transport.get_write_buffer_size()
        if connection.unsent == 0 or unsent < connection.unsent:
            connection.unsent_since = now
        connection.unsent = unsent

    def _note_progress(self) -> None:
        """Restart the time limit of the body: an authorised upload may take long."""
        self._connection.since = self.loop.time()

    def _phase(self) -> Phase:
        if self.transport.is_closing():
            return Phase.CLOSING
        cycle: Any = self.cycle
        if cycle is not None and not cycle.response_complete:
            return Phase.BODY if cycle.more_body else Phase.BUSY
        if self._is_head_begun:
            return Phase.HEAD
        return Phase.IDLE if self._requests else Phase.OPENING

"""The caller's end of a WebSocket of the API, without an event loop.

websockets' own blocking client stops reading while a send waits, and so would hang under
`exec -i -- cat`.
"""

from __future__ import annotations

import select
import time
from collections import deque
from collections.abc import Iterator

from websockets.client import ClientProtocol
from websockets.frames import DATA_OPCODES, Frame, Opcode
from websockets.protocol import State
from websockets.uri import parse_uri

from zlayer_native.client.http.socket_base import MESSAGE_BYTES_MAX, SILENCE_SECS, SocketBase
from zlayer_native.model.streams.frames import CHUNK_BYTES

#: Bytes of a TLS record.
_RECORD_BYTES = 16 << 10
#: Largest buffer that the heap should use again, as `REUSED_BYTES` in `streams.rs`.
_REUSED_BYTES = 6 << 20


class BlockingSocket(SocketBase):
    """A WebSocket whose coroutines block, and never suspend."""

    async def connect(self) -> None:  # noqa: D102 - see SocketBase
        bytes(_REUSED_BYTES)  # glibc raises its thresholds to the largest block that was freed.
        self._protocol = protocol = ClientProtocol(parse_uri(self._url), max_size=MESSAGE_BYTES_MAX)
        self._unsent, self._silent_secs = bytearray(), 0.0
        #: TLS may hold bytes that the descriptor no longer shows.
        self._may_have_more = self._way.dialler.tls is not None
        self._fragments: list[Frame] = []
        self._messages: deque[str | bytes] = deque()
        (request := protocol.connect()).headers.update(self._way.headers)
        protocol.send_request(request)
        self._socket = self._way.dialler.dial(self._open_secs)
        try:
            self._socket.sendall(b"".join(protocol.data_to_send()))
            while protocol.state is State.CONNECTING and protocol.handshake_exc is None:
                self._take(self._socket.recv(CHUNK_BYTES))
            if protocol.handshake_exc is not None:
                raise self._not_opened(protocol.handshake_exc)
            self._socket.settimeout(SILENCE_SECS)
        except BaseException:
            self.close()
            raise

    async def send_frame(self, frame: bytes) -> None:  # noqa: D102 - see Stream
        self.put(frame)
        while self._unsent:
            self.exchange()

    def close(self) -> None:  # noqa: D102 - see Stream
        self._socket.close()

    @property
    def has_room(self) -> bool:
        """Whether little waits to be sent."""
        return len(self._unsent) < CHUNK_BYTES

    def put(self, frame: bytes) -> None:
        """Queue a frame for `exchange`."""
        if self._protocol.state is State.OPEN:
            self._protocol.send_binary(frame)
            self._unsent += b"".join(self._protocol.data_to_send())

    def arrived(self) -> Iterator[bytes]:
        """Take the frames that `exchange` has received."""
        while self._messages:
            if isinstance(message := self._decoded(self._messages.popleft()), bytes):
                yield message

    def exchange(self, *others: int) -> list[int]:
        """Wait until something can be sent or received, or read from one of the other descriptors.

        Returns:
            Those of the others that can be read.

        Raises:
            Unreachable: the connection has ended, or is silent.
        """
        if self._protocol.state is not State.OPEN or self._silent_secs >= SILENCE_SECS:
            raise self._broken()
        poller, own, began = select.poll(), self._socket.fileno(), time.monotonic()
        poller.register(own, select.POLLIN | (select.POLLOUT if self._unsent else 0))
        for descriptor in others:
            poller.register(descriptor, select.POLLIN)
        ready = dict(poller.poll(0 if self._may_have_more else SILENCE_SECS * 500))
        # At most half, since the time may have passed while this process was suspended.
        self._silent_secs += min(time.monotonic() - began, SILENCE_SECS / 2)
        # TLS waits until a whole record is sent, and may wait for several.
        events, most = ready.pop(own, 0), _RECORD_BYTES if self._way.dialler.tls else CHUNK_BYTES
        try:
            if events & ~select.POLLOUT or self._may_have_more:
                self._read()
        except OSError:
            self._take(b"")  # What has arrived is taken first.
        try:
            if events & select.POLLOUT:
                del self._unsent[: self._socket.send(self._unsent[:most])]
        except TimeoutError:
            raise self._broken() from None
        except OSError:
            self._unsent.clear()  # What the server sent last is still read.
        return [*ready]

    def _read(self) -> None:
        if self._way.dialler.tls is None:
            self._take(self._socket.recv(CHUNK_BYTES))
            return
        import ssl

        self._socket.settimeout(0)
        try:
            for _ in range(CHUNK_BYTES // _RECORD_BYTES):
                if self._protocol.state is State.OPEN:
                    self._take(self._socket.recv(_RECORD_BYTES))
            self._may_have_more = True
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
            self._may_have_more = False
        finally:
            self._socket.settimeout(SILENCE_SECS)

    def _take(self, data: bytes) -> None:
        if data:
            self._protocol.receive_data(data)
        else:
            self._protocol.receive_eof()
        self._silent_secs = 0.0
        self._unsent += b"".join(self._protocol.data_to_send())  # The answers to pings.
        for event in self._protocol.events_received():
            if isinstance(event, Frame) and event.opcode in DATA_OPCODES:
                self._fragments.append(event)
                if event.fin:
                    whole = b"".join([one.data for one in self._fragments])
                    is_text = self._fragments[0].opcode is Opcode.TEXT
                    self._messages.append(whole.decode() if is_text else whole)
                    self._fragments.clear()

    async def _next_message(self) -> str | bytes:
        while not self._messages:
            self.exchange()
        return self._messages.popleft()

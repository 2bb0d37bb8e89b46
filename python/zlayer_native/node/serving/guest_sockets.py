"""The sockets on which a server answers the guests of its data folder."""

import asyncio
import contextlib
import os
import socket
import struct
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from zlayer_native._bridge.server import Server
from zlayer_native.errors import IdentityError
from zlayer_native.node.folder.serving_record import ServingRecord
from zlayer_native.node.folder.shared_folder import API_SOCKET, CALLS_SOCKET, SharedFolder
from zlayer_native.system.forks import closed_in_child
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn
lazy from zlayer_native.node.serving.http.guest_connections import GuestConnections

#: `struct ucred` of unix(7): process, user and group.
_CREDENTIALS = struct.Struct("iII")
#: Seconds without accepting after a shortage of descriptors.
_SHORTAGE_SECS = 0.1

_log = get_logger("zlayer_native.cluster.guests")


class GuestSockets:
    """Opens both sockets, and accepts on the API's. The HTTP server loads at the first request.

    Args:
        folder: the data folder, which this process has locked.
        application: returns the application of the HTTP API.
        secret: the API secret with which guests act.
    """

    def __init__(
        self, folder: SharedFolder, application: Callable[[], Awaitable[Any]], secret: str
    ) -> None:
        self._folder = folder
        self._application = application
        self._secret = secret
        self._loop = asyncio.get_running_loop()
        self._listener: socket.socket | None = None
        self._connections: GuestConnections | None = None
        self._beginning: set[asyncio.Task[None]] = set()

    def open(self, core: Server, record: ServingRecord) -> None:
        """Publish the record, and listen. A server that can't do so runs without guests."""
        self._publish(record)
        if record.refusal:
            return
        try:
            self._bind(API_SOCKET, self._listen)
            self._bind(CALLS_SOCKET, core.admit_guests)  # Last: guests wait for this one.
        except OSError as error:
            refusal = (
                f"it can't create a socket there ({error.strerror or error}): put data_dir on a"
                " file system that has sockets, such as a local disk"
            )
            _log.warning("no other process can open the data folder", why=refusal)
            self._publish(replace(record, refusal=refusal))

    def _publish(self, record: ServingRecord) -> None:
        try:
            record.write(self._folder.path)
        except IdentityError as error:  # A full disk must not prevent the start.
            _log.warning("guests of the data folder may not find this server", why=str(error))

    def _bind(self, name: str, listen: Callable[[str], None]) -> None:
        path = Path(self._folder.socket_path(name))
        path.unlink(missing_ok=True)
        listen(str(path))
        path.chmod(0o600)

    def _listen(self, path: str) -> None:
        listener = self._listener = closed_in_child(lambda: socket.socket(socket.AF_UNIX))
        listener.bind(path)
        listener.listen(socket.SOMAXCONN)
        listener.setblocking(False)
        self._resume()

    def _resume(self) -> None:
        if self._listener is not None:
            self._loop.add_reader(self._listener.fileno(), self._accept, self._listener)

    def _accept(self, listener: socket.socket) -> None:
        while True:
            try:
                accepted = closed_in_child(lambda: listener.accept()[0])
            except BlockingIOError:
                return
            except OSError:
                self._loop.remove_reader(listener.fileno())
                self._loop.call_later(_SHORTAGE_SECS, self._resume)
                return
            task = spawn(self._serve(accepted), "a guest's request")
            self._beginning.add(task)
            task.add_done_callback(self._beginning.discard)

    async def _serve(self, accepted: socket.socket) -> None:
        with contextlib.ExitStack() as unless_served:
            unless_served.enter_context(accepted)
            peer = accepted.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
            _, uid, _ = _CREDENTIALS.unpack(peer)
            if uid not in (0, os.geteuid()):
                _log.warning("refused a guest: its account does not own the data folder", uid=uid)
                return
            application = await self._application()
            if self._connections is None:
                self._connections = GuestConnections(application, self._secret)
            await self._connections.serve(accepted)
            unless_served.pop_all()

    async def close_api(self) -> None:
        """Answer the guests that have connected. The others wait for the next server."""
        listener, self._listener = self._listener, None
        if listener is None:
            return
        with listener, contextlib.suppress(OSError):
            listener.shutdown(socket.SHUT_RD)  # New connections are refused, and queued ones stay.
            self._accept(listener)
            self._loop.remove_reader(listener.fileno())
        await asyncio.gather(*self._beginning, return_exceptions=True)
        if self._connections is not None:
            await self._connections.finish()

    def remove(self) -> None:
        """Remove the sockets' files, which many programs that copy a folder stumble over."""
        for name in (API_SOCKET, CALLS_SOCKET):
            with contextlib.suppress(OSError):
                Path(self._folder.socket_path(name)).unlink()

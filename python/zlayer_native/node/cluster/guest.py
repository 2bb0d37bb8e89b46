"""The `Cluster` of a guest: a process that has opened a data folder which another one serves."""

import asyncio
import contextvars
import time
from collections.abc import Awaitable, Callable
from functools import cached_property

from zlayer_native._bridge.guest import GuestClient
from zlayer_native.errors import CoreStopped
from zlayer_native.node.cluster.running import RunningCluster, stop_abandoned_replicas
from zlayer_native.node.folder.serving_record import ServingRecord
from zlayer_native.node.folder.shared_folder import CALLS_SOCKET, SharedFolder
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn
lazy from zlayer_native.client.connection.cluster_backend import ClusterBackend
lazy from zlayer_native.client.remote.remote_backend import RemoteBackend
lazy from zlayer_native.model.views.nodes import LeaderInfo
lazy from zlayer_native.node.cluster.guest_backend import GuestBackend
lazy from zlayer_native.node.serving.operated_server import OperatedServer

#: Shortest and longest wait between two attempts to lock a folder without a server, in seconds.
_RETRY_MIN_SECS, _RETRY_MAX_SECS = 0.002, 0.25
#: Seconds for which a guest that could not start the server leaves the folder to the others.
_AFTER_FAILURE_SECS = 2.0

#: Starts the server of a locked folder, as it was recorded.
type Serve = Callable[[SharedFolder, ServingRecord], Awaitable[OperatedServer]]

_log = get_logger("zlayer_native.cluster.guests")


class GuestCluster(RunningCluster):
    """A guest. Its calls always go through the folder's sockets, even once it serves the folder.

    So its locks, watches and bound values never notice which process runs the server.
    """

    core: GuestClient

    def __init__(
        self, folder: SharedFolder, record: ServingRecord, timeout: float | None, serve: Serve
    ) -> None:
        self.mode = record.mode
        self.node_id = record.node_id
        self._folder = folder
        self._succession = succession = _Succession(folder, serve)
        socket = folder.socket_path(CALLS_SOCKET)
        self.core = core = GuestClient(socket, record.cluster_id, succession.describe_server)
        self.values = self._call_through(core, timeout)
        folder.join_guests()
        succession.start(core)

    @cached_property
    def _remote(self) -> RemoteBackend:  # type: ignore[override]  # it can be set
        backend = GuestBackend(self._folder, self.core, self._succession.describe_server)
        # Two threads may get here at once, and `_stop` closes one backend.
        shared: RemoteBackend = vars(self).setdefault("_remote", backend)
        return shared

    @cached_property
    def _backend(self) -> ClusterBackend:  # type: ignore[override]  # it can be set
        return self._remote

    def is_leader(self) -> bool:
        """Whether the folder's server leads now; see `Cluster.is_leader`."""
        self.core.check_open()
        return (greeting := self._folder.read_greeting()) is not None and greeting["leads"]

    def leader(self) -> LeaderInfo | None:
        """Return the leader; see `Cluster.leader`."""
        self.core.check_open()
        if (greeting := self._folder.read_greeting()) is None or greeting["leader"] is None:
            return None
        return LeaderInfo(greeting["leader"], greeting["api_addr"], greeting["term"])

    async def _read_barrier(self) -> None:
        await self.core.lock_holder("ready")  # Any linearizable read will do.

    def _describe_missing_servers(self) -> str:
        record = self._folder.read_record()
        peers = record.settings["cluster"].get("peers", ()) if record else ()
        others = [
            f"{peer['id']} at {peer['raft_addr']}" for peer in peers if peer["id"] != self.node_id
        ]
        majority = f"this server needs a majority with: {', '.join(others)}; " if others else ""
        return majority + self._succession.describe_server()

    def _serves_api(self) -> bool:
        self.core.check_open()
        return (record := self._folder.read_record()) is not None and bool(record.api_url)

    async def _stop(self) -> None:
        if self.core.is_stopped:
            return
        self.core.close()
        if "_remote" in vars(self):
            self._remote.close()
        try:
            await self._succession.stop()
        finally:
            self._folder.close()
        await stop_abandoned_replicas(self._folder.path)


class _Succession:
    """Takes a folder over when its server has ended."""

    def __init__(self, folder: SharedFolder, serve: Serve) -> None:
        self._folder = folder
        self._serve = serve
        self._server: OperatedServer | None = None
        #: Why this process could not start the server, at its last attempt.
        self._failure = ""

    def start(self, core: GuestClient) -> None:
        # The server's tasks must not inherit the locks whose block has opened the cluster.
        self._task = contextvars.Context().run(spawn, self._run(core), "taking over")

    async def _run(self, core: GuestClient) -> None:
        unserved_since = time.monotonic()
        while self._server is None:
            asked = time.monotonic()
            try:
                await core.wait_disconnected()
            except CoreStopped:
                return
            if (now := time.monotonic()) - asked > _RETRY_MAX_SECS:
                unserved_since = now
            try:
                await self._take_over()
            except Exception as error:
                self._folder.unlock()
                if self._failure != str(error):
                    _log.error("this process can't serve the data folder", exc_info=error)
                self._failure = str(error)
                await asyncio.sleep(_AFTER_FAILURE_SECS)
            await asyncio.sleep(min(_RETRY_MIN_SECS + (now - unserved_since) / 16, _RETRY_MAX_SECS))

    async def _take_over(self) -> None:
        # Look at the record first: holding the lock for a moment would fail a daemon's start.
        if self._folder.is_own and self._record_to_continue() and self._folder.try_lock():
            if (record := self._record_to_continue()) is None:
                self._folder.unlock()
                return
            self._server = await self._serve(self._folder, record)
            _log.info("this process now serves the data folder", data_dir=str(self._folder.path))

    def _record_to_continue(self) -> ServingRecord | None:
        record = self._folder.read_record()
        return None if record is None or record.is_daemon else record

    def describe_server(self) -> str:
        """Say which process serves the folder, for the error of a call without an answer."""
        path = self._folder.path
        if self._server is not None:
            return f"this process serves {path}"
        if holder := self._folder.holder():
            return f"{holder} serves {path}: check that it is not stopped or stuck"
        if (record := self._folder.read_record()) is not None and record.is_daemon:
            return f"`zlayerd server` served {path} as process {record.pid}: start it again"
        return f"no process serves {path}" + (self._failure and f": {self._failure}")

    async def stop(self) -> None:
        """Stop waiting, and stop the server if this process runs it."""
        self._task.cancel()
        await asyncio.wait([self._task])
        if self._server is not None:
            await self._server.stop()

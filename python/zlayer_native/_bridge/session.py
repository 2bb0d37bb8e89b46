"""The worker's session for asyncio. Its heartbeats need neither the event loop nor the GIL."""

import asyncio
import contextlib
import json
import weakref
from collections import deque
from collections.abc import Sequence
from typing import cast
lazy from pathlib import Path

from zlayer_native._bridge.threads import in_thread
from zlayer_native._bridge.wakeup import Wakeup
from zlayer_native._native import ArtifactFetch, WorkerSession
from zlayer_native.errors import ArtifactError, CoreStopped
from zlayer_native.model.coordination import Caller
from zlayer_native.model.generated.session import (
    LogsAnswer,
    NodeReport,
    Plan,
    SessionEvent,
    SessionOptions,
    SessionState,
    StreamAsked,
)
lazy from zlayer_native._bridge.client import Client
lazy from zlayer_native.model.generated.inventory import ContainerSupport

#: The capacity of the session's queue, so that one drain empties it.
_EVENTS_MAX = 1024
#: Interval in seconds at which a daemon's event loop feeds the sessions' watchdogs.
_FEED_SECS = 1.0

_sessions: weakref.WeakSet[Session] = weakref.WeakSet()
#: Whether `feed_watchdogs` is running.
_is_feeding = False


async def feed_watchdogs() -> None:
    """Feed the watchdog of each session in this process, until cancelled.

    A session whose watchdog is not fed for 30 s reports its node as stalled. Only daemons call
    this: a program that embeds a worker may block its loop, or hold the GIL, for any time.
    """
    global _is_feeding
    _is_feeding = True
    try:
        while True:
            for session in [*_sessions]:
                session.feed_watchdog()
            await asyncio.sleep(_FEED_SECS)
    finally:
        _is_feeding = False


class Session:
    """Owns a `WorkerSession`. Only `next_event` and `leave` need a running event loop."""

    def __init__(
        self,
        session: WorkerSession,
        servers: Sequence[str] = (),
        ca_pem: str = "",
        cluster_id: str = "",
    ) -> None:
        self._session = session
        self._cluster_id = cluster_id
        self._caller = Caller()
        #: The CAs that the session currently trusts.
        self.ca_pem = ca_pem
        #: The servers that the session was started with.
        self.servers = tuple(servers)
        #: Number of times that the certificate was replaced.
        self.renewals = 0
        self._events: deque[SessionEvent] = deque()
        self._arrived = asyncio.Event()
        self._wakeup: Wakeup | None = None
        self._has_ended = False
        #: A stopped client, with which `thread_answers` pings the session's thread.
        self._echo: Client | None = None
        _sessions.add(self)
        if _is_feeding:  # The loop may stall before the next regular feeding.
            self.feed_watchdog()

    @classmethod
    def start(cls, options: SessionOptions) -> Session:
        """Start the session's thread and return immediately. It keeps connecting until stopped.

        Raises:
            CoreError: a certificate, an address or an option can't be used.
        """
        servers = [*options["servers"], *options.get("learned", ())]
        session = WorkerSession.start(json.dumps(options).encode())
        return cls(session, servers, options["ca_pem"], options["cluster_id"])

    def state(self) -> SessionState:
        """What the session is doing now."""
        return cast("SessionState", json.loads(self._session.state()))

    def set_resources(
        self, cpu_millicores: int, memory_bytes: int, disk_bytes: int, disk_free_bytes: int = 0
    ) -> None:
        """Replace the resource use that the next reports carry."""
        self._session.set_resources(cpu_millicores, memory_bytes, disk_bytes, disk_free_bytes)

    def set_replicas(self, report: NodeReport) -> None:
        """Report what this worker runs for services, with the next heartbeat or earlier."""
        self._session.set_replicas(json.dumps(report).encode())

    def feed_watchdog(self) -> None:
        """Note that the event loop runs."""
        self._session.feed_watchdog()

    def send_logs(self, answer: LogsAnswer, data: bytes) -> None:
        """Respond to a request for output; `data` is the concatenated content of all records."""
        self._session.send_logs(json.dumps(answer).encode(), data)

    def plan(self, running: Sequence[int]) -> Plan | None:
        """Return what to stop and start; None until the first assignments have arrived.

        Args:
            running: fences of the replicas that are here, ended ones included.
        """
        return cast("Plan | None", json.loads(self._session.plan(running)))

    def set_containers(self, support: ContainerSupport) -> None:
        """Announce which containers this node can run now, over a new connection."""
        self._session.set_containers(json.dumps(support).encode())

    def set_identity(self, certificate_pem: str, key_pem: str, ca_pem: str) -> None:
        """Open a connection with the new certificate, and only then close the old one."""
        self._session.set_identity(certificate_pem, key_pem, ca_pem)
        self.ca_pem = ca_pem
        self.renewals += 1

    async def fetch_artifact(
        self, sha256: str, size: int, path: Path, patience: float = 30.0
    ) -> None:
        """Fetch the artifact of an assigned replica from any server, into a verified file.

        The bytes go to `PATH.part` first, where a later call resumes.

        Args:
            sha256: hash of the artifact.
            size: its size in bytes.
            path: the file to create.
            patience: seconds without progress after which the fetch fails.

        Raises:
            ArtifactError: the message has each server's response.
        """
        await _wait_for_transfer(self._session.fetch_artifact(sha256, size, str(path), patience))

    async def keep_output(self, sha256: str, size: int, path: Path, fence: int) -> None:
        """Store a file on a majority of the servers, as the outputs of a task of a lane.

        Raises:
            ArtifactError: the message has each server's response.
        """
        await _wait_for_transfer(self._session.keep_output(sha256, size, str(path), fence))

    def open_stream(self, request: StreamAsked) -> int:
        """Connect a stream to the caller that waits for it; return a descriptor for this end."""
        return self._session.open_stream(request["server"], request["id"])

    def client(self) -> Client:
        """Return a client for the running loop. It shares the session's connection and lifetime."""
        client = Client(self._session.client(), self._cluster_id)
        client.caller = self._caller  # A lock of one loop or thread fences the writes of another.
        return client

    async def thread_answers(self) -> None:
        """Wait until the session's thread responds. No server is contacted."""
        if self._echo is None:
            client = self._session.client()
            # The thread itself rejects each request of a stopped client, which shows that it runs.
            client.stop()
            self._echo = Client(client)
        with contextlib.suppress(CoreStopped):
            await self._echo.read_value("", stale=True)

    async def next_event(self) -> SessionEvent:
        """Wait for the next session event.

        The first call binds the session's events to the running loop.

        Raises:
            CoreStopped: the session has ended, and all its events have been read.
            ForkedProcess: this is a forked child.
        """
        if self._wakeup is None:
            self._wakeup = Wakeup(self._session.wake_fd(), self._drain)
        self._wakeup.check()
        self._drain()
        while not self._events:
            if self._has_ended:
                raise CoreStopped("this worker's session with the servers has ended")
            self._arrived.clear()
            await self._arrived.wait()
        return self._events.popleft()

    def _drain(self) -> None:
        # Read the state first: any event that arrives later causes another wake-up.
        self._has_ended = self.state()["state"] == "stopped"
        self._events.extend(json.loads(event) for event in self._session.drain(_EVENTS_MAX))
        if self._has_ended and self._wakeup is not None:
            self._wakeup.close()
        self._arrived.set()

    async def leave(self, timeout: float = 5.0) -> bool:
        """Announce that the worker leaves; return whether a server confirmed that in time."""
        return await in_thread(self._session.leave, timeout)

    def leave_blocking(self, timeout: float = 5.0) -> bool:
        """As `leave`, for code without asyncio."""
        return self._session.leave(timeout)

    def stop(self) -> None:
        """Stop the session's thread without leaving; `next_event` then raises `CoreStopped`.

        Raises:
            ForkedProcess: this is a forked child; the parent's session keeps running.
        """
        self._session.stop()
        if self._echo is not None:
            self._echo.close()


async def _wait_for_transfer(transfer: ArtifactFetch) -> None:
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(transfer.wake_fd(), ended.set)
    try:
        await ended.wait()
    finally:
        loop.remove_reader(transfer.wake_fd())
        transfer.cancel()
    if failure := transfer.error():
        raise ArtifactError(failure[1], reason=failure[0].removeprefix("artifact_"))

"""Turns a session's events into log lines, readiness, or the error that ends the worker."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Protocol

from zlayer_native.enrollment.enroller import advice_to_enroll_anew, in_use_error, removed_error
from zlayer_native.model.generated.session import SessionEvent, SessionState
from zlayer_native.system.log import RepeatFilter, get_logger

#: Seconds between two checks of a session that is not connected.
_CHECK_SECS = 5.0

#: Part of the session's error when a server does not know this worker's cluster.
_OTHER_CLUSTER = "is of another cluster"

_log = get_logger("zlayer_native.worker.session_monitor")


class MonitoredSession(Protocol):
    """The part of a session that the monitor uses."""

    async def next_event(self) -> SessionEvent:
        """Wait for the next event."""

    def state(self) -> SessionState:
        """Return the current state."""


class SessionMonitor:
    """Handles the events of a session.

    Args:
        identity_dir: named in the advice to a removed node.
        on_change: called after each event.
        on_assignments: called when this worker's assignments have changed.
        on_request: called when the cluster asks for output of a replica, or for a stream.
        on_renewal: called with seconds within which the certificate has to be renewed.
        on_servers: called with the cluster's server list, on a thread that may block.

    Attributes:
        is_connected: set while the session is connected.
    """

    def __init__(
        self,
        identity_dir: Path,
        on_change: Callable[[], None] = lambda: None,
        on_servers: Callable[[Sequence[str]], None] = lambda _: None,
        on_assignments: Callable[[], None] = lambda: None,
        on_request: Callable[[SessionEvent], None] = lambda _: None,
        on_renewal: Callable[[float], None] = lambda _: None,
    ) -> None:
        self.is_connected = asyncio.Event()
        self._identity_dir = identity_dir
        self._on_change = on_change
        self._on_servers = on_servers
        self._on_assignments = on_assignments
        self._on_request = on_request
        self._on_renewal = on_renewal

    async def run(self, session: MonitoredSession) -> None:
        """Handle events until cancelled.

        Raises:
            WorkerRemoved: the cluster has removed this node.
            IdentityInUse: another process with the same identity took the session over.
            CoreStopped: the session's thread has ended.
        """
        while True:
            event = await session.next_event()
            if event["type"] == "servers":
                _log.info("received the cluster's list of servers", servers=event["servers"])
                try:  # Not on the event loop: the disk may be slow.
                    await asyncio.to_thread(self._on_servers, event["servers"])
                except RuntimeError as error:  # A replica may have used up all threads.
                    _log.warning("the list of servers can't be saved now", why=str(error))
            elif event["type"] in ("logs", "stream"):
                self._on_request(event)
            elif event["type"] == "renewal":
                _log.info("the cluster is rotating its CA and requested a certificate renewal")
                self._on_renewal(event["within_ms"] / 1000)
            else:
                self._handle(event)
                self._on_change()

    async def report_disconnection(
        self,
        session: MonitoredSession,
        *,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        repeats: RepeatFilter | None = None,
    ) -> None:
        """Log from time to time why the session is not connected, until cancelled.

        The session has an event for a lost connection, but none for each failed dial after it.
        """
        repeats = repeats or RepeatFilter()
        while True:
            await sleep(_CHECK_SECS)
            reason = session.state()["last_error"]
            if self.is_connected.is_set() or reason is None:
                continue
            suppressed = repeats.due(reason)
            if suppressed is not None:
                _log.warning("not connected; retrying", why=reason, repeats=suppressed)
                if _OTHER_CLUSTER in reason:
                    _log.warning(
                        "check the server's address. If a new cluster has replaced this worker's,"
                        " the worker must enrol again; it uses no token while it has an identity",
                        advice=advice_to_enroll_anew(self._identity_dir),
                    )
                self._on_change()

    def _handle(self, event: SessionEvent) -> None:
        match event:
            case {"type": "connected", "server": server}:
                self.is_connected.set()
                _log.info("connected", server=server)
            case {"type": "disconnected", "why": reason}:
                self.is_connected.clear()
                _log.warning("disconnected", why=reason)
            case {"type": "refused", "why": reason, "removed": True}:
                self.is_connected.clear()
                raise removed_error(self._identity_dir, str(reason))
            case {"type": "refused", "why": reason, "superseded": True}:
                self.is_connected.clear()
                raise in_use_error(self._identity_dir, str(reason))
            case {"type": "refused", "why": reason}:
                self.is_connected.clear()
                _log.error("the cluster refuses this worker; retrying periodically", why=reason)
            case {"type": "assignments", "revision": revision}:
                _log.debug("assignments", revision=revision)
                self._on_assignments()
            case _:
                _log.debug("an event that this version does not know", type=event.get("type"))

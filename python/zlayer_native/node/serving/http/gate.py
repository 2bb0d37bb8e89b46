"""Admission of HTTP connections: total and per-source caps, deadlines, and a reserve.

When a cap is reached, the oldest connection with no request in flight is closed in favour of the
new one, so that silent clients can't lock out active ones. If all connections are busy, a few more
are admitted to the reserve, briefly and only for health checks.
"""

import asyncio
import enum
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass

#: Maximum total connections, excluding the reserve. Far above what operators need.
TOTAL_MAX = 2048
#: Maximum connections from one source address. A script may send 1,000 changes concurrently.
SOURCE_MAX = 1024
#: Extra connections beyond the caps, which only serve health checks.
RESERVE_MAX = 32

#: Seconds from the connection to the first byte of a request; a TLS handshake counts.
FIRST_BYTE_SECS = 5.0
#: Seconds for a request's line and headers, and for its body.
HEAD_SECS, BODY_SECS = 10.0, 15.0
#: Seconds without progress before closing a client that does not read its response.
UNREAD_SECS = 30.0
#: Seconds to flush unsent data on a connection that the server has closed.
CLOSING_SECS = 5.0
#: Maximum lifetime of a reserve connection, in seconds.
RESERVE_SECS = 3.0


class Phase(enum.Enum):
    """What a connection is doing."""

    #: Has sent nothing, or is in its TLS handshake.
    OPENING = "opening"
    #: A request's line and headers are incomplete.
    HEAD = "head"
    #: A request is in flight, and its body is incomplete.
    BODY = "body"
    #: A request is in flight.
    BUSY = "busy"
    #: Between two requests.
    IDLE = "idle"
    #: Closed by the server; unsent bytes are left.
    CLOSING = "closing"


#: Phases in which a connection may be closed in favour of a new one, in order of preference.
_REPLACEABLE = (Phase.OPENING, Phase.HEAD, Phase.IDLE)
_LIMITS = {
    Phase.OPENING: (FIRST_BYTE_SECS, "no_request"),
    Phase.HEAD: (HEAD_SECS, "slow_head"),
    Phase.BODY: (BODY_SECS, "slow_body"),
    Phase.CLOSING: (CLOSING_SECS, "unread"),
}


@dataclass(eq=False)
class Connection:
    """An admitted connection. Times are monotonic seconds."""

    source: str
    opened: float
    #: Closes the connection immediately, discarding unsent data.
    abort: Callable[[], None]
    #: Admitted beyond the caps, for health checks only.
    is_reserve: bool = False
    phase: Phase = Phase.OPENING
    #: When the phase began.
    since: float = 0.0
    #: Bytes that the client has not read yet, and when that number last fell.
    unsent: int = 0
    unsent_since: float = 0.0

    def __post_init__(self) -> None:
        self.since = self.opened

    def enter(self, phase: Phase, now: float) -> None:
        """Set the phase, and restart its timer if it changed."""
        if phase is not self.phase:
            self.phase, self.since = phase, now


class HttpGate:
    """Tracks the admitted connections, and counts those that were rejected or closed."""

    def __init__(
        self,
        *,
        total_max: int = TOTAL_MAX,
        source_max: int = SOURCE_MAX,
        reserve_max: int = RESERVE_MAX,
    ) -> None:
        self._total_max = total_max
        self._source_max = min(source_max, max(1, total_max - 1))
        self._reserve_max = reserve_max
        self._open: set[Connection] = set()
        #: Set while a connection is open.
        self.is_used = asyncio.Event()
        #: Connections that were turned away or closed, by reason.
        self.closed: Counter[str] = Counter()

    def admit(self, source: str, now: float, abort: Callable[[], None]) -> Connection | None:
        """Admit a connection, evicting another if necessary; return None to reject it."""
        regular = [connection for connection in self._open if not connection.is_reserve]
        from_source = [connection for connection in regular if connection.source == source]
        has_capacity = True
        if len(from_source) >= self._source_max:
            has_capacity = self._evict_oldest_idle(from_source, "source_limit")
        elif len(regular) >= self._total_max:
            has_capacity = self._evict_from_largest_source(regular)
        if not has_capacity:
            reserved = [connection for connection in self._open if connection.is_reserve]
            if len(reserved) >= self._reserve_max and not self._evict_oldest_idle(
                reserved, "reserve_limit"
            ):
                self.closed["refused"] += 1
                return None
        admitted = Connection(source, now, abort, is_reserve=not has_capacity)
        self._open.add(admitted)
        self.is_used.set()
        return admitted

    def _evict_from_largest_source(self, regular: Iterable[Connection]) -> bool:
        """Evict a connection of the source that has the most; return False if all are busy."""
        by_source: dict[str, list[Connection]] = {}
        for connection in regular:
            by_source.setdefault(connection.source, []).append(connection)
        greediest = sorted(by_source.values(), key=len, reverse=True)
        return any(self._evict_oldest_idle(from_source, "port_limit") for from_source in greediest)

    def _evict_oldest_idle(self, candidates: Iterable[Connection], reason: str) -> bool:
        """Evict the oldest connection without a request; return False if there is none."""
        victims = [candidate for candidate in candidates if candidate.phase in _REPLACEABLE]
        if not victims:
            return False
        victim = min(
            victims, key=lambda connection: (_REPLACEABLE.index(connection.phase), connection.since)
        )
        self.close(victim, reason)
        return True

    def close(self, connection: Connection, reason: str) -> None:
        """Close a connection immediately, and count the reason."""
        self.closed[reason] += 1
        self.forget(connection)
        connection.abort()

    def forget(self, connection: Connection) -> None:
        """Remove a connection that has ended."""
        self._open.discard(connection)
        if not self._open:
            self.is_used.clear()

    def sweep(self, now: float) -> None:
        """Close connections that are beyond a deadline."""
        for connection in list(self._open):
            reason = _timeout_reason(connection, now)
            if reason:
                self.close(connection, reason)

    def is_open(self, connection: Connection) -> bool:
        """Whether the connection is admitted and has not ended."""
        return connection in self._open

    def close_all(self) -> None:
        """Close every connection immediately, at shutdown."""
        for connection in list(self._open):
            self.forget(connection)
            connection.abort()

    def metrics(self) -> dict[str, int]:
        """Return the gauge and the counters, named so that /metrics can label them by reason."""
        by_reason = {f"http_closed_total_{reason}": n for reason, n in self.closed.items()}
        closed = {"http_closed_total": self.closed.total(), **by_reason}
        return {"http_connections": len(self._open), **closed}


def _timeout_reason(connection: Connection, now: float) -> str:
    """Return the reason to close a connection that has missed a deadline, or ""."""
    age = now - connection.since
    seconds, reason = _LIMITS.get(connection.phase, (float("inf"), ""))
    if age > seconds:
        return reason
    if connection.unsent and now - connection.unsent_since > UNREAD_SECS:
        return "unread"
    if connection.is_reserve and now - connection.opened > RESERVE_SECS:
        return "reserve_limit"
    return ""

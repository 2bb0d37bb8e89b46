"""Admission of HTTP connections: caps in all and per source, deadlines, and a reserve.

A connection that has no request under way is the first to go: when a cap is reached, the oldest of
these is closed in favour of the new one, so that clients who send nothing can't lock out those who
do. Where all are busy, a few connections are still admitted to the reserve: for health checks, and
for a short time.
"""

from __future__ import annotations

import asyncio
import enum
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass

#: Connections in all, those of the reserve not counted. Chosen: far above what operators need.
TOTAL_MAX = 2048
#: Connections of one source address. Chosen: a script may send 1,000 changes at once.
SOURCE_MAX = 1024
#: Connections beyond the caps that get answers to health checks alone.
RESERVE_MAX = 32

#: Seconds from the connection to the first byte of a request; a TLS handshake counts.
FIRST_BYTE_SECS = 5.0
#: Seconds for a request's line and headers, and for its body.
HEAD_SECS, BODY_SECS = 10.0, 15.0
#: Seconds without progress after which a client that does not read its answer is closed.
UNREAD_SECS = 30.0
#: Seconds for what is unsent on a connection that the server has closed.
CLOSING_SECS = 5.0
#: Seconds that a connection of the reserve may take in all.
RESERVE_SECS = 3.0


class Phase(enum.Enum):
    """What a connection is doing."""

    #: Has sent nothing, or is in its TLS handshake.
    OPENING = "opening"
    #: A request's line and headers are incomplete.
    HEAD = "head"
    #: A request is under way, its body incomplete.
    BODY = "body"
    #: A request is under way.
    BUSY = "busy"
    #: Between two requests.
    IDLE = "idle"
    #: Closed by the server; unsent bytes are left.
    CLOSING = "closing"


#: Phases in which a connection is closed in favour of a new one; the first ones go first.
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
    #: Closes it at once, unsent bytes and all.
    abort: Callable[[], None]
    #: Admitted beyond the caps: for health checks alone.
    is_reserve: bool = False
    phase: Phase = Phase.OPENING
    #: When the phase began.
    since: float = 0.0
    #: Bytes that the client has not taken, and since when they have not become fewer.
    unsent: int = 0
    unsent_since: float = 0.0

    def __post_init__(self) -> None:
        self.since = self.opened

    def enter(self, phase: Phase, now: float) -> None:
        """Note the phase; its time begins when it changes."""
        if phase is not self.phase:
            self.phase, self.since = phase, now


class HttpGate:
    """Connections that are admitted, and counts of those that were not."""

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
        """Admit a connection, if need be in the place of another one; None to refuse it."""
        regular = [each for each in self._open if not each.is_reserve]
        own = [each for each in regular if each.source == source]
        has_room = True
        if len(own) >= self._source_max:
            has_room = self._replace(own, "source_limit")
        elif len(regular) >= self._total_max:
            has_room = self._replace_greediest(regular)
        if not has_room:
            reserved = [each for each in self._open if each.is_reserve]
            if len(reserved) >= self._reserve_max and not self._replace(reserved, "reserve_limit"):
                self.closed["refused"] += 1
                return None
        admitted = Connection(source, now, abort, is_reserve=not has_room)
        self._open.add(admitted)
        self.is_used.set()
        return admitted

    def _replace_greediest(self, regular: Iterable[Connection]) -> bool:
        """Close a connection of the source that has the most; False where all are busy."""
        by_source: dict[str, list[Connection]] = {}
        for each in regular:
            by_source.setdefault(each.source, []).append(each)
        greediest = sorted(by_source.values(), key=len, reverse=True)
        return any(self._replace(own, "port_limit") for own in greediest)

    def _replace(self, candidates: Iterable[Connection], reason: str) -> bool:
        """Close the oldest connection without a request; False where every one has one."""
        victims = [candidate for candidate in candidates if candidate.phase in _REPLACEABLE]
        if not victims:
            return False
        victim = min(victims, key=lambda each: (_REPLACEABLE.index(each.phase), each.since))
        self.close(victim, reason)
        return True

    def close(self, connection: Connection, reason: str) -> None:
        """Close a connection at once and count why."""
        self.closed[reason] += 1
        self.forget(connection)
        connection.abort()

    def forget(self, connection: Connection) -> None:
        """Note that a connection has ended."""
        self._open.discard(connection)
        if not self._open:
            self.is_used.clear()

    def sweep(self, now: float) -> None:
        """Close connections that are beyond a deadline."""
        for connection in list(self._open):
            reason = _overdue(connection, now)
            if reason:
                self.close(connection, reason)

    def is_open(self, connection: Connection) -> bool:
        """Whether the connection is admitted and has not ended."""
        return connection in self._open

    def close_all(self) -> None:
        """Close every connection at once; the server stops."""
        for connection in list(self._open):
            self.forget(connection)
            connection.abort()

    def metrics(self) -> dict[str, int]:
        """Gauge and counters, by the names that /metrics splits by reason."""
        by_reason = {f"http_closed_total_{reason}": n for reason, n in self.closed.items()}
        closed = {"http_closed_total": self.closed.total(), **by_reason}
        return {"http_connections": len(self._open), **closed}


def _overdue(connection: Connection, now: float) -> str:
    """The reason why a connection is to be closed, or ""."""
    age = now - connection.since
    seconds, reason = _LIMITS.get(connection.phase, (float("inf"), ""))
    if age > seconds:
        return reason
    if connection.unsent and now - connection.unsent_since > UNREAD_SECS:
        return "unread"
    if connection.is_reserve and now - connection.opened > RESERVE_SECS:
        return "reserve_limit"
    return ""

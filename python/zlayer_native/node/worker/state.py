"""State of a worker, as its program sees it."""

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from zlayer_native._public import public


class Phase(StrEnum):
    """Phase of a worker. The values of a running session are the core's names."""

    ENROLLING = "enrolling"
    CONNECTING = "connecting"
    CONNECTED = "connected"
    LEAVING = "leaving"
    REFUSED = "refused"
    REMOVED = "removed"
    STOPPED = "stopped"


@public
@dataclass(frozen=True, kw_only=True)
class WorkerState:
    """State of a worker; unknown values are None.

    Attributes:
        phase: current phase.
        node_id: id of this node.
        server: `host:port` of the server that it is connected to.
        is_draining: whether no new work is placed on it.
        ttl_ms: maximum time between heartbeats, in milliseconds.
        next_beat_in_ms: milliseconds until the next heartbeat.
        lease_left_ms: minimum time until the lease expires, in milliseconds.
        beats: heartbeats sent.
        acks: heartbeats answered.
        reconnects: sessions after the first.
        certificate_not_after: when the certificate expires; it is renewed halfway through its
            lifetime.
        last_error: why the last dial, session or membership ended.
    """

    phase: Phase
    node_id: int | None = None
    server: str | None = None
    is_draining: bool = False
    ttl_ms: int | None = None
    next_beat_in_ms: int | None = None
    lease_left_ms: int | None = None
    beats: int = 0
    acks: int = 0
    reconnects: int = 0
    certificate_not_after: datetime | None = None
    last_error: str | None = None

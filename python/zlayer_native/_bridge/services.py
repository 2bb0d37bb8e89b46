"""Requests about services and their answers. Twins of `zlayer_node`'s and `zlayer_core::service`.

Durations are milliseconds. A field that is `NotRequired` has a default in Rust.
"""

from __future__ import annotations

from typing import Literal, NotRequired, TypeAlias, TypedDict

from zlayer_native._bridge.spec import ServiceKind, Spec

Intent: TypeAlias = Literal["run", "stop", "remove"]
Phase: TypeAlias = Literal["rolling", "done", "rolling_back", "rolled_back", "held"]
ReplicaState: TypeAlias = Literal[
    "starting", "healthy", "unhealthy", "failed", "stopping", "unknown"
]


class Declaration(TypedDict):
    """A declared service. Without a number of replicas the service keeps its own, or has one."""

    replicas: NotRequired[int | None]
    spec: Spec


class Apply(TypedDict):
    """Make a service, or roll out what is new."""

    apply: Declaration


class Replicas(TypedDict):
    """A number of replicas."""

    replicas: int


class Scale(TypedDict):
    """Change the number of replicas."""

    scale: Replicas


class Difference(TypedDict):
    """A difference between two numbers of replicas."""

    by: int


class ScaleBy(TypedDict):
    """Change the number of replicas by a difference."""

    scale_by: Difference


class Version(TypedDict):
    """A version to return to; None for the one before."""

    to: NotRequired[int | None]


class RollBack(TypedDict):
    """Return to an earlier version."""

    roll_back: Version


class Moves(TypedDict):
    """Replicas to move at most."""

    max_moves: int


class Rebalance(TypedDict):
    """Move replicas to other nodes where that spreads the service more evenly."""

    rebalance: Moves


PlainVerb: TypeAlias = Literal["restart", "stop", "start", "pause", "resume", "remove"]
Verb: TypeAlias = PlainVerb | Apply | Scale | ScaleBy | RollBack | Rebalance


class Change(TypedDict):
    """A change of one service."""

    name: str
    verb: Verb
    #: Who asked for it.
    actor: NotRequired[str]
    #: Change nothing; the answer says what would be.
    dry_run: NotRequired[bool]
    #: Condition: the service's revision; None for no condition.
    if_revision: NotRequired[int | None]


class ChangeService(TypedDict):
    """Change a service. Answer: `ServiceChanged`.

    Refused with code `service_not_found`, `version_not_found`, `invalid`, `revision_mismatch` or
    `service_busy`.
    """

    change_service: Change


class ServicesQuery(TypedDict):
    """Which services: `limit` of them in order of name, from the first one behind `after` on."""

    after: str
    limit: int


class ListServices(TypedDict):
    """List services. Answer: `ServicesPage`."""

    services: ServicesQuery


class ServiceQuery(TypedDict):
    """Which service; `why` asks for the reason of every node."""

    name: str
    why: bool


class ShowService(TypedDict):
    """Describe one service. Answer: `ServiceView`. Refused with code `service_not_found`."""

    service: ServiceQuery


class LogsQuery(TypedDict):
    """Which part of a replica's output: `LogsAsked` in `_bridge/session.py`."""

    node_id: int
    service: str
    slot: int
    fence: int
    cursor: int
    since_ms: int


class ReadLogs(TypedDict):
    """Read output of a replica. Answer: `LogsPart`, None if no server has the worker's session."""

    read_logs: LogsQuery


class LogLine(TypedDict):
    """A piece of output, as it was read."""

    at_ms: int
    stream: str
    text: str
    #: Last bytes of a character that began before; each is a replacement character in `text`.
    head: NotRequired[list[int]]
    #: First bytes of a character that is cut; together the last character of `text`.
    tail: NotRequired[list[int]]


class LogsPart(TypedDict):
    """A part of a replica's output."""

    fence: int
    next: int
    skipped: int
    ended: bool
    error: str
    records: list[LogLine]


class ReasonCount(TypedDict):
    """Why a replica is not on some nodes. The counts of a list add up to the number of nodes."""

    reason: str
    nodes: int
    #: The reason with figures, of the node `node_id`, which is one of them.
    text: str
    node_id: int


class ServiceChanged(TypedDict):
    """What a change did, or would do."""

    name: str
    #: Revision of the service.
    revision: int
    version: int
    wanted: int
    is_new: bool
    #: Replicas to start, to stop, and those that have no place.
    start: int
    stop: int
    #: Replicas that are replaced by others on other nodes.
    move: int
    pending: int
    reasons: list[ReasonCount]
    #: Remarks for people.
    notes: list[str]
    #: Mode `static`: ids of nodes that do not have the change yet; they get it when they are back.
    partial: NotRequired[list[int]]


class ServiceSummary(TypedDict):
    """A service at a glance."""

    name: str
    kind: ServiceKind
    intent: Intent
    wanted: int
    ready: int
    running: int
    pending: int
    #: Replicas that a rebalance has yet to replace.
    moving: NotRequired[int]
    version: int
    phase: Phase
    paused: bool
    #: Version that a rollback returns to; None if there is none, or if it is on its way there.
    rollback_to: int | None
    revision: int
    #: What is waited for first, with its deadline, and the newest failure of an update that failed.
    message: str | None


class ServicesPage(TypedDict):
    """A page of services in order of name."""

    items: list[ServiceSummary]
    revision: int


class VersionView(TypedDict):
    """A version that is kept."""

    version: int
    at_ms: int
    by: str


class ReplicaView(TypedDict):
    """A replica."""

    #: Service and slot, such as `web.3`.
    name: str
    slot: int
    fence: int
    version: int
    node_id: int
    node_name: str
    state: ReplicaState
    since_ms_ago: int | None
    restarts: int
    detail: str
    ports: dict[str, int]


class FormerReplica(TypedDict):
    """A replica that has ended; its node keeps its output for a while."""

    #: Service and slot, such as `web.3`.
    name: str
    slot: int
    fence: int
    version: int
    node_id: int
    #: Empty for a node that was removed.
    node_name: str


class NodeReason(TypedDict):
    """Why a replica is not on a node."""

    node_id: int
    node_name: str
    reason: str
    text: str


class Superseded(TypedDict):
    """What a part of a cut network had declared, in static mode, and what did not count."""

    #: Id of the node that led that part.
    leader: int
    at_ms: int
    #: None if the service had been removed there.
    wanted: int | None
    spec: Spec | None


class ServiceDetails(ServiceSummary):
    """All that is known of a service but for its specs."""

    versions: list[VersionView]
    replicas: list[ReplicaView]
    #: The last replica of each slot that has ended, the newest at the end.
    former: list[FormerReplica]
    #: All that is waited for, each with its deadline.
    waits: list[str]
    #: Number of changes that wait for another one.
    changes_waiting: int
    reasons: list[ReasonCount]
    #: Empty unless it was asked for.
    nodes: list[NodeReason]


class ServiceView(ServiceDetails):
    """All that is known of a service."""

    spec: Spec
    #: None unless a cut network left two declarations and nobody has changed the service since.
    superseded: Superseded | None


class ServiceItem(TypedDict):
    """A service in a watch."""

    version: int
    wanted: int
    ready: int
    phase: Phase


class ReplicaItem(TypedDict):
    """A replica in a watch."""

    slot: int
    version: int
    node_id: int
    node_name: str
    state: ReplicaState
    restarts: int
    detail: str
    ports: dict[str, int]


class ItemOfService(TypedDict):
    """A service without its replicas, under `service`; or a replica, under `replica`."""

    service: NotRequired[ServiceItem]
    replica: NotRequired[ReplicaItem]


class ItemChange(TypedDict):
    """A service or a replica as it is now."""

    #: Name of the service.
    service: str
    #: Fence of the replica; 0: the service itself.
    fence: int
    #: None: it was removed.
    item: ItemOfService | None


class ServicesNews(TypedDict):
    """A part of a watch of services."""

    changes: list[ItemChange]
    #: What was known before is of no use: from here on all services follow.
    reset: bool
    #: The next part goes on with this one.
    more: bool


class TablePosition(TypedDict):
    """How far a leader's table of services was read; all 0: not at all."""

    table: int
    change: int
    begin: int


class ServiceNews(TypedDict):
    """Wait for changes of services since a position. Answer: `ServicesPart`."""

    service_news: TablePosition


class ServicesPart(ServicesNews):
    """A part of a watch of services that a server's own program makes."""

    #: Where to read on.
    position: TablePosition


ServiceRequest: TypeAlias = ChangeService | ListServices | ShowService | ReadLogs | ServiceNews
ServiceAnswer: TypeAlias = (
    ServiceChanged | ServicesPage | ServiceView | LogsPart | ServicesPart | None
)

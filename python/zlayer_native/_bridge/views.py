"""What the server's core shows, as JSON documents. Twins of `zlayer_node::server::views`.

Times are Unix milliseconds, durations milliseconds unless the name says otherwise.
"""

from __future__ import annotations

from typing import Literal, NotRequired, TypeAlias, TypedDict

from zlayer_native._bridge.commands import Profile, Reason, Role
from zlayer_native._bridge.inventory import Inventory
from zlayer_native._bridge.secret_commands import ApiScope, CaStage

NodeState: TypeAlias = Literal["Ready", "Suspect", "Unreachable", "Draining", "Left"]
EventKind: TypeAlias = Literal[
    "enrolled",
    "joined",
    "suspect",
    "unreachable",
    "recovered",
    "left",
    "removed",
    "drain_started",
    "drain_stopped",
    "token_created",
    "token_revoked",
    "expiry_held",
    "server_joined",
    "server_removed",
    "feature_level_held",
    "feature_level_released",
    "identity_copied",
    "cordoned",
    "uncordoned",
    "labels_changed",
    "renamed",
    "grants_changed",
    "api_token_created",
    "api_token_rotated",
    "api_token_revoked",
    "ca_rotation",
    "client_enrolled",
    "client_removed",
    "client_renamed",
    "inventory_changed",
    "service_changed",
    "replicas_changed",
    "rollout_changed",
    "conflict",
    "split_brain",
]
EventClass: TypeAlias = Literal["audit", "membership", "liveness", "services"]
#: Counters and gauges by name; a counter's name ends with `_total`.
Metrics: TypeAlias = dict[str, int]


class NodesQuery(TypedDict, total=False):
    """Which nodes to list."""

    #: Only ids above this.
    after_id: int
    #: At most so many; 0 for 1,000.
    limit: int
    #: Only in one of these; empty for all.
    states: list[NodeState]
    #: Only nodes with all of these labels.
    labels: dict[str, str]
    #: Only those that it selects; `""` selects all.
    selector: str


class TokensQuery(TypedDict, total=False):
    """Which tokens to list."""

    #: Only ids above this, in the order of text.
    after: str
    #: Only ids that begin so.
    prefix: str
    #: At most so many; 0 for 1,000.
    limit: int


class EventsQuery(TypedDict):
    """Which events to read."""

    #: Only revisions above it.
    after: NotRequired[int]
    #: Only revisions below it, and of those the newest.
    before: NotRequired[int | None]
    #: At most so many.
    limit: int
    #: Only these classes; none for all.
    classes: NotRequired[list[EventClass]]


class ResourceUse(TypedDict):
    """What a worker used when it reported last."""

    cpu_millicores: int
    memory_bytes: int
    disk_bytes: int


class Drain(TypedDict):
    """Why and how a node drains."""

    #: Name of the API token, or `host:pid` of a program; empty if it is not known.
    by: str
    #: What was given as the reason; may be empty.
    reason: str
    since_ms: int
    #: Replicas stop at once, and do not wait for their successors.
    force: bool


class Observed(TypedDict):
    """What the leader observes of a node. Another server knows it of its own connections alone."""

    #: Whether it has a session; None where that is not known: no server leads.
    connected: bool | None
    #: `host:port` of its connection.
    address: str | None
    ttl_ms: int
    next_beat_in_ms: int | None
    lease_remaining_ms: int | None
    last_beat_ago_ms: int | None
    resources: ResourceUse | None


class Node(Observed):
    """A member."""

    id: int
    name: str
    role: Role
    state: NodeState
    reason: Reason
    #: More about the reason, for people, such as how its connection ended; may be empty.
    detail: str
    since_ms: int
    enrolled_ms: int
    draining: bool
    #: Who drains it and why; None for a node that does not drain.
    drain: Drain | None
    #: No new replica is placed on it.
    cordoned: bool
    #: Replicas that are assigned to it; a draining node is drained once there are none.
    replicas: int
    labels: dict[str, str]
    profile: Profile
    #: What it has for replicas of services; None if it runs none.
    inventory: Inventory | None
    #: What it may ask the cluster for.
    grants: list[str]
    token_jti: str
    #: Decimal digits: it has 64 bits, and many JSON readers keep 53.
    incarnation: str
    certificate_not_after_ms: int | None


class ClientView(TypedDict):
    """A client: an identity without a lease."""

    id: int
    name: str
    enrolled_ms: int
    grants: list[str]
    profile: Profile
    token_jti: str
    certificate_not_after_ms: int | None


class Token(TypedDict):
    """A bootstrap token's record; the token line is stored nowhere."""

    jti: str
    name: str
    created_ms: int
    expires_ms: int
    role: Role
    uses_max: int
    labels: dict[str, str]
    labels_allowed: list[str]
    grants: list[str]
    revoked: bool
    #: Keys that it admitted so far; `TokenNodesPage` lists their machines.
    use_count: int
    #: Deprecated: read `use_count`, or the token's nodes. Id of each admitted machine by the hash
    #: of its key; left out where a page would have more than 150,000.
    uses: NotRequired[dict[str, int]]


class SecretHolder(TypedDict):
    """An API token. Its secret is stored nowhere."""

    name: str
    #: Server that made the secret for its own machine; None for a token that somebody made.
    server_id: int | None
    scope: ApiScope
    #: What it may do besides with values, locks and elections.
    grants: list[str]
    created_ms: int
    #: End of the secret; None: until it is revoked.
    expires_ms: int | None
    #: Until when the secret before the last rotation may be used, if it may.
    previous_expires_ms: int | None


class CaRotation(TypedDict):
    """A rotation of the CA that is under way."""

    #: `trust`: all are told to trust the next CA; `sign`: it signs.
    stage: CaStage
    started_ms: int
    #: Certificate of the CA before, PEM.
    previous: str
    #: Certificate of the next CA, PEM.
    next: str
    sealed_key: str
    spread_ms: int


class CaView(TypedDict):
    """What a server has to do for the CA."""

    rotation: CaRotation | None
    #: Certificate of the only CA since the last rotation, PEM; empty if there was none.
    certificate: str
    #: Whether this server has taken the rotation's stage, as far as the cluster knows.
    is_taken: bool


class CaWaiting(TypedDict):
    """Who keeps a rotation of the CA from its next stage."""

    servers: list[int]
    #: Nodes and clients that have to renew their certificates.
    nodes: list[int]
    #: Ids of tokens that admit machines, and name the old CA alone.
    tokens: list[str]


class Value(TypedDict):
    """A key and its value."""

    key: str
    #: Base64.
    value: str
    revision: int
    created_revision: int
    changed_ms: int


class LockWaiter(TypedDict):
    """Somebody who waits for a lock."""

    holder: str
    owner: str
    ttl_ms: int
    #: Fence under which it will hold the lock.
    fence: int


class LockView(TypedDict):
    """A lock that is held."""

    name: str
    holder: str
    owner: str
    ttl_ms: int
    fence: int
    since_ms: int
    #: The next holder first; not there without any.
    waiters: NotRequired[list[LockWaiter]]


#: `class` is no name in Python, so this field is declared by itself.
_OfClass = TypedDict("_OfClass", {"class": EventClass})


class Event(_OfClass):
    """An entry of the event log. `node_id` is 0 where it concerns no node."""

    revision: int
    at_ms: int
    kind: EventKind
    node_id: int
    node_name: str
    #: Name of the service; "" if it concerns none.
    service: str
    reason: Reason | None
    detail: str
    #: Name of the API token it was caused with; empty for what the cluster did by itself.
    actor: str
    #: Changes of the node's liveness since its last event that have none of their own.
    folded: int


class _Page(TypedDict):
    #: Revision that the page is of.
    revision: int
    #: Said by a server that does not lead: the page may be behind.
    consistency: NotRequired[Literal["stale"]]


class NodesPage(_Page):
    """Nodes by id."""

    items: list[Node]


class ClientsPage(_Page):
    """Clients by id."""

    items: list[ClientView]


class TokensPage(_Page):
    """Tokens by id."""

    items: list[Token]


class ApiTokensPage(_Page):
    """All API tokens, by name; then the servers that have a secret of their own."""

    items: list[SecretHolder]


class TokenNodesPage(_Page):
    """Ids of the nodes or servers that a token admitted, in order, also of removed ones."""

    items: list[int]


class ValuesPage(_Page):
    """Values by key."""

    items: list[Value]


class LocksPage(_Page):
    """All locks that are held."""

    items: list[LockView]


class EventsPage(_Page):
    """Events by revision."""

    items: list[Event]
    #: From this revision on every event of the asked classes is kept; of older ones some are.
    first_kept: int


class WorkerCounts(TypedDict):
    """Nodes by state, their sum, and how many have a session (None: see `Status`)."""

    Ready: int
    Suspect: int
    Unreachable: int
    Draining: int
    Left: int
    total: int
    connected: int | None


class CommitStages(TypedDict):
    """Where the time of commits went: sums since the start, in microseconds, one after another.

    Counted by the leader of several servers for the commits that it proposed.
    """

    commits: int
    #: From the proposal to the log's thread.
    engine_us: int
    #: Until the leader's disk has the entry, or a quorum of the others if they are quicker.
    log_us: int
    #: Until a quorum has it: the way to the others, their disks, and the way back.
    others_us: int
    #: Until it is applied.
    apply_us: int
    #: Until the caller has the answer.
    hand_over_us: int


class LogStatus(TypedDict):
    """The control log of the asked server."""

    last_index: int
    log_index: int
    commit_index: int
    commit_p50_us: int
    commit_p99_us: int
    commit_stages: CommitStages
    bytes: int
    fsync_p50_us: int
    fsync_p99_us: int


class Peer(TypedDict):
    """Another server, as the asked one sees it."""

    id: int
    raft_addr: str
    api_addr: str
    voter: bool
    matched: int
    lag: int
    silent_ms: int | None
    refused: str | None


class ServerClock(TypedDict):
    """A server's wall clock, as the asked server measured it."""

    id: int
    #: Its time minus the cluster's, milliseconds; None before the servers have agreed.
    skew_ms: int | None
    #: Round trip of the measurement, milliseconds.
    rtt_ms: int


class ClusterTime(TypedDict):
    """The cluster's time, and the servers' wall clocks."""

    #: Unix milliseconds.
    time_ms: int
    #: Whether a majority of the servers' clocks agrees just now.
    agreed: bool
    servers: list[ServerClock]


class ServerLevels(TypedDict):
    """Feature levels that a server speaks, both ends included."""

    id: int
    min: int
    max: int


class FeatureLevel(TypedDict):
    """The cluster's active feature level. `servers` is empty where a server is alone."""

    level: int
    #: Whether an operator holds it where it is.
    held: bool
    servers: list[ServerLevels]


class Status(TypedDict):
    """The cluster at a glance, as the asked server sees it.

    What the leader alone knows of the workers' heartbeats is None in the answer of another server.
    """

    cluster_id: str
    node_id: int
    version: str
    role: Literal["leader", "follower", "candidate", "learner", "stopped"]
    term: int
    leader: int | None
    #: Mode `static`: other nodes that some healthy node takes for the leader; the network is cut.
    other_leaders: list[int]
    consistency: Literal["leader", "stale"]
    elections: int
    peers: list[Peer]
    uptime_ms: int
    workers: WorkerCounts
    ttl_ms: int | None
    beats_per_second: int | None
    max_heartbeats_per_second: int
    revision: int
    expiry_held: bool | None
    clock: ClusterTime
    feature_level: FeatureLevel
    log: LogStatus
    #: `host:port` of the worker port.
    listen: str

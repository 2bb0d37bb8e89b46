"""What a server shows of the control state and of itself.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict

from zlayer_native._bridge.generated.commands import (
    ApiScope,
    CaStage,
    Profile,
    Reason,
    Role,
    SealedSecret,
)
from zlayer_native._bridge.generated.coordination import Binding
from zlayer_native._bridge.generated.inventory import Inventory


class TokensQuery(TypedDict):
    """Which tokens to list. As JSON."""

    after: NotRequired[str]
    """Only tokens with ids above this, in the order of text."""
    prefix: NotRequired[str]
    """Only tokens whose ids begin so."""
    limit: NotRequired[int]
    """Tokens on the page at most; 0 stands for 1,000."""


class CaWaiting(TypedDict):
    """Who keeps a rotation from its next stage."""

    servers: list[int]
    """Servers that have not taken this stage."""
    nodes: list[int]
    """Nodes and clients that have not come with a certificate of this stage."""
    tokens: list[str]
    """Tokens that admit machines, and name the old CA alone."""


NodeState: TypeAlias = Literal["Ready", "Suspect", "Unreachable", "Draining", "Left"]
"""The state as users see it: a node that is up and drains is `Draining`."""


EventClass: TypeAlias = Literal["audit", "membership", "liveness", "services"]
"""
Class of an event. Each class is kept by itself, so that much of one does not displace
another.
"""


Stale: TypeAlias = Literal["stale"]
"""Marks what a server that does not lead has read."""


class ResourceUse(TypedDict):
    """What a worker used when it reported last."""

    cpu_millicores: int
    memory_bytes: int
    disk_bytes: int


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
    use_count: int
    """Keys that it admitted so far; `TokenNodesPage` lists their machines."""
    uses: NotRequired[dict[str, int]]
    """
    Deprecated: read `use_count`, or the token's nodes. Id of each admitted machine by the
    hash of its key; left out where a page would have more than 150,000.
    """


class SecretHolder(TypedDict):
    """An API token. Its secret is stored nowhere."""

    name: str
    server_id: int | None
    """Server that made the secret for its own machine; None for a token that somebody made."""
    scope: ApiScope
    grants: list[str]
    """What it may do besides with values, locks and elections."""
    created_ms: int
    expires_ms: int | None
    """End of the secret; None: until it is revoked."""
    previous_expires_ms: int | None
    """Until when the secret before the last rotation may be used, if it may."""


class CaRotation(TypedDict):
    """A rotation of the CA that is under way."""

    stage: CaStage
    """`trust`: all are told to trust the next CA; `sign`: it signs."""
    started_ms: int
    previous: str
    """Certificate of the CA before, PEM."""
    next: str
    """Certificate of the next CA, PEM."""
    sealed_key: str
    spread_ms: int


class SecretView(TypedDict):
    """A secret, without its value."""

    name: str
    version: int
    """Number of values that it has had."""
    updated_ms: int
    updated_by: str
    key_id: str
    """Identifies the key that its value is encrypted with."""
    services: list[str]
    """Names of the services that use it."""


class Value(TypedDict):
    """A key and its value."""

    key: str
    """Key: printable ASCII without spaces."""
    value: str
    """Value that was put last."""
    revision: int
    """Index of the log entry that put the value."""
    created_revision: int
    """Index of the log entry that created the key."""
    changed_ms: int
    """When the value was put."""
    binding: NotRequired[Binding]
    """The value is deleted when this ends."""


ServerRole: TypeAlias = Literal["leader", "follower", "candidate", "learner", "stopped"]
"""Role of a server in the consensus."""


ReadFrom: TypeAlias = Literal["leader", "stale"]
"""Whether the leader answered, or a server that may be behind."""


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


class WorkerCounts(TypedDict):
    """Nodes by state, their sum, and how many have a session (None: see `Status`)."""

    Ready: int
    Suspect: int
    Unreachable: int
    Draining: int
    Left: int
    total: int
    connected: int | None


class Drain(TypedDict):
    """Why and how a node drains."""

    by: str
    """Name of the API token, or `host:pid` of a program; empty if it is not known."""
    reason: str
    """What was given as the reason; may be empty."""
    since_ms: int
    force: bool
    """Replicas stop at once, and do not wait for their successors."""


EventBase = TypedDict(
    "EventBase",
    {
        "class": EventClass,
    },
)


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
    "secret_changed",
    "secret_removed",
    "conflict",
    "split_brain",
    "run_started",
    "run_succeeded",
    "run_failed",
    "run_cancelled",
    "run_missed",
]
"""Kind of an event. The names are what `zlayerd events` prints."""


PlainMaterialOrder: TypeAlias = Literal["identity"]


class LockWaiter(TypedDict):
    """Somebody who waits for a lock."""

    holder: str
    owner: str
    ttl_ms: int
    fence: int
    """Fence under which it will hold the lock."""


class ServerClock(TypedDict):
    """A server's wall clock, as the asked server measured it."""

    id: int
    skew_ms: int | None
    """Its time minus the cluster's, milliseconds; None before the servers have agreed."""
    rtt_ms: int
    """Round trip of the measurement, milliseconds."""


class ServerLevels(TypedDict):
    """Feature levels that a server speaks, both ends included."""

    id: int
    min: int
    max: int


class CommitStages(TypedDict):
    """
    Where the time of commits went: sums since the start, in microseconds, one after another.

    Counted by the leader of several servers for the commits that it proposed.
    """

    commits: int
    engine_us: int
    """From the proposal to the log's thread."""
    log_us: int
    """Until the leader's disk has the entry, or a quorum of the others if they are quicker."""
    others_us: int
    """Until a quorum has it: the way to the others, their disks, and the way back."""
    apply_us: int
    """Until it is applied."""
    hand_over_us: int
    """Until the caller has the answer."""


class MaterialOrderSecretFields(TypedDict):
    name: str
    value: SealedSecret


class NodesQuery(TypedDict):
    """Which nodes to list. As JSON."""

    after_id: NotRequired[int]
    """Only nodes with ids above this."""
    limit: NotRequired[int]
    """Nodes on the page at most; 0 stands for 1,000."""
    states: NotRequired[list[NodeState]]
    """
    Only nodes in one of these states: `Ready`, `Suspect`, `Unreachable`, `Draining`, `Left`.
    Empty for all.
    """
    labels: NotRequired[dict[str, str]]
    """Only nodes with all of these labels."""
    selector: NotRequired[str]
    """Only nodes that it selects."""


class EventsQuery(TypedDict):
    """Which events to read. As JSON."""

    after: NotRequired[int]
    """Only revisions above this."""
    before: NotRequired[int | None]
    """Only revisions below this, and of those the newest; `None`: the oldest of all."""
    limit: int
    """Events at most."""
    classes: NotRequired[list[EventClass]]
    """Only these classes; empty: all."""


class Observed(TypedDict):
    """What the leader observes of a node. Another server knows it of its own connections alone."""

    connected: bool | None
    """Whether it has a session; None if that is unknown because there is no leader."""
    address: str | None
    """`host:port` of its connection."""
    ttl_ms: int
    next_beat_in_ms: int | None
    lease_remaining_ms: int | None
    last_beat_ago_ms: int | None
    resources: ResourceUse | None


class ClientsPage(TypedDict):
    """Clients by id."""

    revision: int
    """Revision that the page is of."""
    consistency: NotRequired[Stale]
    """Said by a server that does not lead: the page may be behind."""
    items: list[ClientView]


class TokensPage(TypedDict):
    """Tokens by id."""

    revision: int
    """Revision that the page is of."""
    consistency: NotRequired[Stale]
    """Said by a server that does not lead: the page may be behind."""
    items: list[Token]


class TokenNodesPage(TypedDict):
    """Ids of the nodes or servers that a token admitted, in order, also of removed ones."""

    revision: int
    """Revision that the page is of."""
    consistency: NotRequired[Stale]
    """Said by a server that does not lead: the page may be behind."""
    items: list[int]


class ApiTokensPage(TypedDict):
    """All API tokens, by name; then the servers that have a secret of their own."""

    revision: int
    """Revision that the page is of."""
    consistency: NotRequired[Stale]
    """Said by a server that does not lead: the page may be behind."""
    items: list[SecretHolder]


class CaView(TypedDict):
    """What a server has to do for the CA."""

    rotation: CaRotation | None
    certificate: str
    """Certificate of the only CA since the last rotation, PEM; empty if there was none."""
    is_taken: bool
    """Whether this server has taken the rotation's stage, as far as the cluster knows."""


class SecretsPage(TypedDict):
    """All secrets, by name."""

    items: list[SecretView]
    revision: int
    """Revision that the page is of."""
    consistency: NotRequired[Stale]
    """Said by a server that does not lead: the page may be behind."""


class ValuesPage(TypedDict):
    """Values by key."""

    revision: int
    """Revision that the page is of."""
    consistency: NotRequired[Stale]
    """Said by a server that does not lead: the page may be behind."""
    items: list[Value]


class Node(TypedDict):
    """A member."""

    connected: bool | None
    """Whether it has a session; None if that is unknown because there is no leader."""
    address: str | None
    """`host:port` of its connection."""
    ttl_ms: int
    next_beat_in_ms: int | None
    lease_remaining_ms: int | None
    last_beat_ago_ms: int | None
    resources: ResourceUse | None
    id: int
    name: str
    role: Role
    state: NodeState
    reason: Reason
    detail: str
    """More about the reason, for people, such as how its connection ended; may be empty."""
    since_ms: int
    enrolled_ms: int
    draining: bool
    drain: Drain | None
    """Who drains it and why; None for a node that does not drain."""
    cordoned: bool
    """No new replica is placed on it."""
    replicas: int
    """Replicas that are assigned to it; a draining node is drained once there are none."""
    labels: dict[str, str]
    profile: Profile
    inventory: Inventory | None
    """What it has for replicas of services; None if it runs none."""
    ip: str | None
    """
    Its IP address: the advertised one, or else the one that its connection comes from. None
    if it is not known.
    """
    grants: list[str]
    """What it may ask the cluster for."""
    token_jti: str
    incarnation: str
    """Decimal digits: it has 64 bits, and many JSON readers keep 53."""
    certificate_not_after_ms: int | None
    pinned_services: NotRequired[list[str]]
    """
    Services with a replica that is pinned to it: a drain stops that replica, and does not
    move it. Absent if there are none.
    """


class Event(EventBase):
    """An entry of the event log. `node_id` is 0 where it concerns no node."""

    revision: int
    at_ms: int
    kind: EventKind
    node_id: int
    node_name: str
    service: str
    """Name of the service; "" if it concerns none."""
    reason: Reason | None
    detail: str
    actor: str
    """Name of the API token it was caused with; empty for what the cluster did by itself."""
    folded: int
    """Changes of the node's liveness since its last event that have none of their own."""


class LockView(TypedDict):
    """A lock that is held."""

    name: str
    holder: str
    owner: str
    ttl_ms: int
    fence: int
    since_ms: int
    waiters: NotRequired[list[LockWaiter]]
    """The next holder first; not there without any."""


class ClusterTime(TypedDict):
    """The cluster's time, and the servers' wall clocks."""

    time_ms: int
    """Unix milliseconds."""
    agreed: bool
    """Whether a majority of the servers' clocks agrees just now."""
    servers: list[ServerClock]


class FeatureLevel(TypedDict):
    """The cluster's active feature level. `servers` is empty where a server is alone."""

    level: int
    held: bool
    """Whether an operator holds it where it is."""
    servers: list[ServerLevels]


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


class MaterialOrderSecret(TypedDict):
    """Decrypt this value."""

    secret: MaterialOrderSecretFields


class NodesPage(TypedDict):
    """Nodes by id."""

    revision: int
    """Revision that the page is of."""
    consistency: NotRequired[Stale]
    """Said by a server that does not lead: the page may be behind."""
    items: list[Node]


class EventsPage(TypedDict):
    """Events by revision."""

    revision: int
    """Revision that the page is of."""
    consistency: NotRequired[Stale]
    """Said by a server that does not lead: the page may be behind."""
    items: list[Event]
    first_kept: int
    """From this revision on every event of the asked classes is kept; of older ones some are."""


class LocksPage(TypedDict):
    """All locks that are held."""

    revision: int
    """Revision that the page is of."""
    consistency: NotRequired[Stale]
    """Said by a server that does not lead: the page may be behind."""
    items: list[LockView]


class Status(TypedDict):
    """
    The cluster at a glance, as the asked server sees it.

    What the leader alone knows of the workers' heartbeats is None in the answer of another
    server.
    """

    cluster_id: str
    node_id: int
    version: str
    role: ServerRole
    term: int
    leader: int | None
    other_leaders: list[int]
    """
    Mode `static`: other nodes that some healthy node takes for the leader; the network is
    cut.
    """
    consistency: ReadFrom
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
    listen: str
    """`host:port` of the worker port."""


MaterialOrder: TypeAlias = MaterialOrderSecret | PlainMaterialOrder
"""What the embedding program has to produce."""


class MaterialRequest(TypedDict):
    """
    A worker's request that the server has authorised, for the embedding program, which has
    the keys.
    """

    id: int
    """Names the request in its answer."""
    node_id: int
    """The worker that the replica is assigned to."""
    fence: int
    """Fence of the replica."""
    order: MaterialOrder

"""What a server shows of the control state and of itself.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict

from zlayer_native.model.generated.commands import (
    ApiScope,
    CaStage,
    Profile,
    ProjectRecord,
    Reason,
    Role,
    SealedSecret,
)
from zlayer_native.model.generated.coordination import LockMode, ValueDocument
from zlayer_native.model.generated.inventory import Inventory
from zlayer_native.model.generated.jobs import Amounts
from zlayer_native.model.generated.services import Verdict


class TokensQuery(TypedDict):
    """Which tokens to list. As JSON."""

    after: NotRequired[str]
    """Only tokens whose ids sort after this."""
    prefix: NotRequired[str]
    """Only tokens whose ids start with this."""
    limit: NotRequired[int]
    """Maximum number of tokens; 0 means 1,000."""


class MemberAccess(TypedDict):
    """Whether a member of a project may enter a replica, or use the volumes of a service."""

    exists: bool
    """Whether this server knows the service or job."""
    refusal: str | None
    """Why access is refused; null if it is allowed."""
    lanes: list[int] | None
    """
    Fences of the lanes whose leftover files the member may read; null if this server does not
    know the replica.
    """


class CaWaiting(TypedDict):
    """What blocks a CA rotation from advancing to its next stage."""

    servers: list[int]
    """Servers that have not applied this stage."""
    nodes: list[int]
    """Nodes and clients that have not connected with a certificate of this stage."""
    tokens: list[str]
    """Enrolment tokens that still name only the old CA."""


NodeState: TypeAlias = Literal["Ready", "Suspect", "Unreachable", "Draining", "Left"]
"""The state that users see: a `Ready` node that is being drained is `Draining`."""


EventClass: TypeAlias = Literal["audit", "membership", "liveness", "services"]
"""
Class of an event. Each class is retained separately, so that a flood in one does not
displace another.
"""


Stale: TypeAlias = Literal["stale"]
"""Marks a response from a server that is not the leader."""


class ResourceUse(TypedDict):
    """A worker's resource usage at its last report."""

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
    """The record of a bootstrap token. The token string itself is never stored."""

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
    """Number of keys enrolled with the token so far; `TokenNodesPage` lists their machines."""


class SecretHolder(TypedDict):
    """An API token. Its secret is never stored."""

    name: str
    server_id: int | None
    """
    Id of the server that created the secret for local use; null for a token that a user
    created.
    """
    scope: ApiScope
    grants: list[str]
    """Permissions in addition to the scope."""
    created_ms: int
    expires_ms: int | None
    """Expiry time of the secret; null if it is valid until revoked."""
    previous_expires_ms: int | None
    """Expiry time of the secret from before the last rotation; null if there is no grace period."""
    project: NotRequired[str]
    """The project that it is limited to; absent for a token of the whole cluster."""
    user: NotRequired[str]
    """The account that its services and jobs run as; absent if that is the project's account."""


class CaRotation(TypedDict):
    """A rotation of the CA that is in progress."""

    stage: CaStage
    """`trust`: all members are told to trust the new CA; `sign`: the new CA signs certificates."""
    started_ms: int
    previous: str
    """Certificate of the previous CA, PEM."""
    next: str
    """Certificate of the next CA, PEM."""
    sealed_key: str
    spread_ms: int


class ProjectView(TypedDict):
    """A project and what is in it."""

    settings: ProjectRecord
    uid: int
    """The uid that its programs run as, unless it has a `user`."""
    is_uid_in_use: bool
    """False below feature level 10, where `uid` is the one that the project will get."""
    revision: int
    """Changes whenever the settings change."""
    services: int
    jobs: int
    tokens: list[str]
    """Names of its API tokens."""
    outdated: list[str]
    """
    Up to 100 services and jobs that were applied under other settings and do not meet the
    present ones, or that run as the account of a revoked token.
    """


class OwnedItem(TypedDict):
    """A service, or a job with a schedule or with runs that have not ended."""

    name: str
    """`PROJECT..NAME`, or `NAME` alone in the project `default`."""
    is_job: bool
    next_run_ms: int | None
    """When the job's schedule starts the owner's next run; null if it does not."""
    runs: list[int]
    """The owner's runs that have not ended."""
    user: NotRequired[str]
    """
    The owner's account, if the newest version runs under it. The schedule then starts runs
    only while the token exists.
    """


class SecretView(TypedDict):
    """A secret, without its value."""

    name: str
    version: int
    """Version of the secret: the number of values it has had."""
    updated_ms: int
    updated_by: str
    key_id: str
    """Identifies the key that its value is encrypted with."""
    services: list[str]
    """Names of the services that use it."""
    jobs: list[str]
    """The jobs among `services`."""
    for_job: NotRequired[bool]
    """True if the secret belongs to one job, and is removed with it; absent otherwise."""


class RouteView(TypedDict):
    """A route of a service."""

    service: str
    """Qualified name of the service."""
    host: str
    path: str
    port: str
    """Name of the port."""
    middlewares: list[str]
    """The proxy's middlewares that its requests pass through."""
    versions: list[int]
    """The versions whose replicas serve it."""


ServerRole: TypeAlias = Literal["leader", "follower", "candidate", "learner", "stopped"]
"""Role of a server in the consensus."""


ReadFrom: TypeAlias = Literal["leader", "stale"]
"""Whether the response comes from the leader, or from a server that may be behind."""


class Peer(TypedDict):
    """Another server, as seen by the responding server."""

    id: int
    raft_addr: str
    api_addr: str
    voter: bool
    matched: int
    lag: int
    silent_ms: int | None
    refused: str | None


class WorkerCounts(TypedDict):
    """
    Node counts by state, their total, and the number with a session (null if the server is
    not the leader).
    """

    Ready: int
    Suspect: int
    Unreachable: int
    Draining: int
    Left: int
    total: int
    connected: int | None


class GpuCounts(TypedDict):
    """The GPUs of a cluster."""

    total: int
    """Number of GPUs."""
    held: dict[str, int]
    """Thousandths of a GPU that each service or job holds, by its name."""


class Drain(TypedDict):
    """Why and how a node is being drained."""

    by: str
    """Who started the drain: an API token's name, or a program's `host:pid`; empty if unknown."""
    reason: str
    """The reason given for the drain; may be empty."""
    since_ms: int
    force: bool
    """Whether replicas stop immediately, without waiting for their replacements."""
    keep_serving: NotRequired[bool]
    """Whether the drain waits for replicas that have no other place, instead of stopping them."""


class DeviceUse(TypedDict):
    """A device, or a share of one, that a replica holds."""

    kind: str
    """Kind, such as `gpu`."""
    id: str
    """Id of the device on its node."""
    thousandths: int
    """Thousandths of the device; 1,000 is the whole."""
    holder: str
    """Name of the service or job."""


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
    "replica_entered",
    "project_changed",
    "run_preempted",
    "files_deleted",
    "application_changed",
    "stalled",
    "stall_ended",
    "guard_died",
    "machine_changed",
    "machine_chosen",
    "deletion_deferred",
    "port_moved",
]
"""Kind of an event. The names are what `zlayerd events` prints."""


PlainMaterialOrder: TypeAlias = Literal["identity"]


VolumeUse: TypeAlias = Literal["in_use", "wanted", "unused"]
"""Whether a named volume is needed."""


class LockWaiter(TypedDict):
    """A caller that is waiting for a lock."""

    holder: str
    owner: str
    ttl_ms: int
    fence: int
    """Fencing token with which the waiter will hold the lock."""
    mode: NotRequired[LockMode]
    """How the waiter will share the lock; omitted if it is exclusive."""


class ServerClock(TypedDict):
    """A server's wall clock, as measured by the responding server."""

    id: int
    skew_ms: int | None
    """
    The server's time minus the cluster's time, in milliseconds; null until the servers have
    agreed on a time.
    """
    rtt_ms: int
    """Round-trip time of the measurement, in milliseconds."""


class ServerLevels(TypedDict):
    """The inclusive range of feature levels that a server supports."""

    id: int
    min: int
    max: int


class CommitStages(TypedDict):
    """
    Time spent in each consecutive stage of a commit, in microseconds, summed since the server
    started.

    Measured by the leader of a multi-server cluster, for the commits that it proposed.
    """

    commits: int
    engine_us: int
    """From the proposal until the log thread receives the entry."""
    log_us: int
    """
    Until the entry is on the leader's disk, or on a quorum of the followers if they are
    faster.
    """
    others_us: int
    """Until a quorum has the entry: the network round trip and the followers' disk writes."""
    apply_us: int
    """Until the entry is applied."""
    hand_over_us: int
    """Until the caller has the result."""


class MaterialOrderSecretFields(TypedDict):
    name: str
    value: SealedSecret


class NodesQuery(TypedDict):
    """Which nodes to list. As JSON."""

    after_id: NotRequired[int]
    """Only nodes with ids above this."""
    limit: NotRequired[int]
    """Maximum number of nodes; 0 means 1,000."""
    states: NotRequired[list[NodeState]]
    """
    Only nodes in one of these states: `Ready`, `Suspect`, `Unreachable`, `Draining`, `Left`.
    Empty for all.
    """
    labels: NotRequired[dict[str, str]]
    """Only nodes with all of these labels."""
    selector: NotRequired[str]
    """Only nodes that match this selector."""
    brief: NotRequired[bool]
    """
    Omit the fields that need a scan of all replicas of a node: its pinned services, and its
    devices and volumes in use.
    """


class EventsQuery(TypedDict):
    """A query that selects events. Callers pass it as JSON."""

    after: NotRequired[int]
    """Only revisions above this."""
    before: NotRequired[int | None]
    """
    If set, return the newest events with a revision below this one. If `None`, return the
    oldest events that match.
    """
    limit: int
    """Maximum number of events."""
    classes: NotRequired[list[EventClass]]
    """Only these classes; empty: all."""
    project: NotRequired[str | None]
    """Only the events of this project, and those of nodes; none: all."""


class Observed(TypedDict):
    """The leader's observations of a node. A follower has them only for its own connections."""

    connected: bool | None
    """Whether the node has a session; null if unknown because there is no leader."""
    address: str | None
    """Remote `host:port` of the node's connection."""
    ttl_ms: int
    next_beat_in_ms: int | None
    lease_remaining_ms: int | None
    last_beat_ago_ms: int | None
    resources: ResourceUse | None
    """
    Measured use of the whole machine; null before the first report, and while the node is
    `Unreachable` or `Left`.
    """
    verdict: NotRequired[Verdict]
    """The node's health."""


class ClientsPage(TypedDict):
    """A page of clients, sorted by id."""

    revision: int
    """Revision at which the page was read."""
    consistency: NotRequired[Stale]
    """Set by a server that is not the leader: the page may be stale."""
    items: list[ClientView]


class TokensPage(TypedDict):
    """A page of bootstrap tokens, sorted by id."""

    revision: int
    """Revision at which the page was read."""
    consistency: NotRequired[Stale]
    """Set by a server that is not the leader: the page may be stale."""
    items: list[Token]


class TokenNodesPage(TypedDict):
    """
    Ids of the nodes or servers that enrolled with a token, including removed ones, in
    ascending order.
    """

    revision: int
    """Revision at which the page was read."""
    consistency: NotRequired[Stale]
    """Set by a server that is not the leader: the page may be stale."""
    items: list[int]


class ApiTokensPage(TypedDict):
    """All API tokens, sorted by name, followed by the servers that have a secret of their own."""

    revision: int
    """Revision at which the page was read."""
    consistency: NotRequired[Stale]
    """Set by a server that is not the leader: the page may be stale."""
    items: list[SecretHolder]


class CaView(TypedDict):
    """The state of the CA, which tells a server what to do next."""

    rotation: CaRotation | None
    certificate: str
    """Certificate of the only CA since the last rotation, PEM; empty if there was none."""
    is_taken: bool
    """Whether the cluster has recorded that this server has reached the rotation's stage."""


class ProjectViews(TypedDict):
    """Projects: `default` first, then by name."""

    items: list[ProjectView]


class OwnedWork(TypedDict):
    """The services and jobs that an owner has running, queued or scheduled."""

    items: list[OwnedItem]
    """The first 100, by name."""
    total: int
    """Number of services and jobs, listed or not."""


class SecretsPage(TypedDict):
    """All secrets, sorted by name."""

    items: list[SecretView]
    revision: int
    """Revision at which the page was read."""
    consistency: NotRequired[Stale]
    """Set by a server that is not the leader: the page may be stale."""


class RouteList(TypedDict):
    """All routes, sorted by service. During an update, a route may be listed twice."""

    items: list[RouteView]


class ValuesPage(TypedDict):
    """Values by key."""

    revision: int
    """Revision at which the page was read."""
    consistency: NotRequired[Stale]
    """Set by a server that is not the leader: the page may be stale."""
    items: list[ValueDocument]


class Node(TypedDict):
    """A node of the cluster."""

    connected: bool | None
    """Whether the node has a session; null if unknown because there is no leader."""
    address: str | None
    """Remote `host:port` of the node's connection."""
    ttl_ms: int
    next_beat_in_ms: int | None
    lease_remaining_ms: int | None
    last_beat_ago_ms: int | None
    resources: ResourceUse | None
    """
    Measured use of the whole machine; null before the first report, and while the node is
    `Unreachable` or `Left`.
    """
    id: int
    name: str
    role: Role
    state: NodeState
    reason: Reason
    detail: str
    """Human-readable detail on `reason`, such as how the connection ended; may be empty."""
    since_ms: int
    enrolled_ms: int
    draining: bool
    drain: Drain | None
    """Who started the drain and why; null if the node is not draining."""
    cordoned: bool
    """Whether the node is cordoned: no new replicas are placed on it."""
    replicas: int
    """Number of replicas assigned to the node; a drain is complete when this is 0."""
    labels: dict[str, str]
    profile: Profile
    inventory: Inventory | None
    """The resources that the node offers to replicas; null if it does not run replicas."""
    ip: str | None
    """
    IP address of the node's replicas, or else the source address of its connection; null if
    unknown.
    """
    grants: list[str]
    """The node's permissions."""
    token_jti: str
    incarnation: str
    """A decimal string, because the value has 64 bits and many JSON parsers keep only 53."""
    certificate_not_after_ms: int | None
    verdict: NotRequired[Verdict]
    """The node's health."""
    devices_in_use: NotRequired[list[DeviceUse]]
    """The devices that replicas hold, such as GPUs. Omitted if there are none."""
    pinned_services: NotRequired[list[str]]
    """
    Services with a replica pinned to the node; a drain stops such a replica instead of moving
    it. Omitted if there are none.
    """
    reserved: NotRequired[Amounts]
    """The resources that its replicas and tasks reserve. Omitted if there are none."""
    reserved_by_services: NotRequired[Amounts]
    """
    The part of `reserved` that services hold, which tasks can't get. Omitted if there is
    none.
    """
    volumes_in_use: NotRequired[list[str]]
    """
    Named volumes whose replicas hold up a drain unless it is forced, as `SERVICE.SLOT.NAME`.
    Omitted if there are none.
    """


class Event(EventBase):
    """An entry in the event log. `node_id` is 0 if the event is not about a node."""

    revision: int
    at_ms: int
    kind: EventKind
    node_id: int
    node_name: str
    service: str
    """Name of the service; empty if the event is not about a service."""
    reason: Reason | None
    detail: str
    actor: str
    """Name of the API token that caused the event; empty for the cluster's own actions."""
    folded: int
    """
    Number of liveness changes since the node's previous event that were not logged as
    separate events.
    """
    text: NotRequired[str]
    """
    `detail` for display, with `vision/web` in place of `vision..web`. Omitted if both are the
    same.
    """


class VolumeView(TypedDict):
    """A named volume."""

    service: str
    """
    Qualified name of its service, which may have been removed. For a shared volume, the
    service is `_NAME`.
    """
    slot: int
    name: str
    node_id: int
    node_name: str | None
    """Null if the node was removed."""
    created_ms: int
    state: VolumeUse
    users: list[str]
    """Qualified names of the services and jobs that declare it."""


class LockView(TypedDict):
    """A lock that is held."""

    name: str
    holder: str
    owner: str
    ttl_ms: int
    fence: int
    since_ms: int
    holders: NotRequired[int]
    """Number of holders, of which this record describes the earliest; omitted if it is 1."""
    mode: NotRequired[LockMode]
    """How the holder shares the lock; omitted if it is exclusive."""
    waiters: NotRequired[list[LockWaiter]]
    """The queue, next holder first; omitted if empty."""


class ClusterTime(TypedDict):
    """The cluster's time, and the servers' wall clocks."""

    time_ms: int
    """The cluster's time, in Unix milliseconds."""
    agreed: bool
    """Whether a majority of the servers' clocks currently agree."""
    servers: list[ServerClock]


class FeatureLevel(TypedDict):
    """The cluster's active feature level. `servers` is empty in a single-server cluster."""

    level: int
    held: bool
    """Whether an operator has held the level at its current value."""
    servers: list[ServerLevels]


class LogStatus(TypedDict):
    """The control log of the responding server."""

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
    """A page of nodes, sorted by id."""

    revision: int
    """Revision at which the page was read."""
    consistency: NotRequired[Stale]
    """Set by a server that is not the leader: the page may be stale."""
    items: list[Node]


class EventsPage(TypedDict):
    """Events by revision."""

    revision: int
    """Revision at which the page was read."""
    consistency: NotRequired[Stale]
    """Set by a server that is not the leader: the page may be stale."""
    items: list[Event]
    first_kept: int
    """
    All events of the requested classes are retained from this revision on; only some older
    ones are.
    """


class VolumeList(TypedDict):
    """All named volumes, sorted by service, slot and name."""

    items: list[VolumeView]
    unreported: NotRequired[list[int]]
    """Nodes of a restored backup that have not reported since, and may have other volumes."""


class LocksPage(TypedDict):
    """All locks that are held."""

    revision: int
    """Revision at which the page was read."""
    consistency: NotRequired[Stale]
    """Set by a server that is not the leader: the page may be stale."""
    items: list[LockView]


class Status(TypedDict):
    """
    A summary of the cluster, as seen by the responding server.

    Only the leader tracks worker heartbeats, so those fields are null in the responses of
    other servers.
    """

    cluster_id: str
    node_id: int
    version: str
    role: ServerRole
    term: int
    leader: int | None
    other_leaders: list[int]
    """
    In mode `static`, other nodes that some healthy node considers the leader, which indicates
    a network partition.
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
    gpus: NotRequired[GpuCounts]
    """The GPUs of the nodes that are up. Omitted if there are none."""


MaterialOrder: TypeAlias = MaterialOrderSecret | PlainMaterialOrder
"""What the embedding program has to produce."""


class MaterialRequest(TypedDict):
    """
    A worker's request that the server has authorised. The embedding program fulfils it,
    because it has the keys.
    """

    id: int
    """Identifies the request in the response."""
    node_id: int
    """The worker that the replica is assigned to."""
    fence: int
    """Fence of the replica."""
    order: MaterialOrder

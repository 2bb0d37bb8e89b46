"""Request and response bodies. Import them only for type checking: they load slowly.

Generated from `api/openapi.json` by `make openapi`; never edited.
"""

from typing import Any, Literal, NotRequired, TypedDict


class Advance(TypedDict):
    """The rotation stage to end."""

    stage: Literal["trust", "sign"]


class Advice(TypedDict):
    """A command that may help. Do not run it automatically: some commands, such as `volume_discard`, lose data."""

    verb: Literal[
        "service_ls",
        "service_ls_all",
        "service_ps",
        "service_why",
        "service_inspect",
        "service_stop",
        "service_resume",
        "apply",
        "app_status",
        "job_ls",
        "job_ls_all",
        "job_ps",
        "job_retry",
        "job_cancel",
        "job_trigger",
        "job_rm",
        "volume_ls",
        "volume_export",
        "volume_fill",
        "volume_replace",
        "volume_discard",
        "volume_adopt",
        "volume_adopt_all",
        "volume_discard_found",
        "volume_import",
        "volume_move",
        "node_move_volumes",
        "secret_put",
        "project_allow_path",
        "project_quota",
        "project_owner_quota",
        "node_grant",
        "node_remove",
        "node_choose_current",
        "node_choose_refused",
        "status",
        "raft_peers",
        "raft_add",
        "raft_remove",
        "feature_level_show",
        "feature_level_release",
        "ca_status",
    ]
    subject: str
    argument: str
    project: str | None
    needs_admin: bool
    command: str


class Amounts(TypedDict):
    """Amounts of CPU, memory and devices."""

    cpu_millicores: int
    memory_bytes: int
    devices: dict[str, int]


class ApiServers(TypedDict):
    """Where a proxy polls for routes."""

    urls: list[str]
    ca_pem: str
    feature_level: int


class ApiTokenMade(TypedDict):
    """A new secret. It is returned only once."""

    name: str
    secret: str
    expires_ms: int | None


class Artifact(TypedDict):
    """The file or folder that holds the program. A string is shorthand for `path`."""

    path: NotRequired[str | None]
    url: NotRequired[str | None]
    sha256: NotRequired[str | None]
    size: NotRequired[int | None]
    name: NotRequired[str | None]


class ArtifactInUse(TypedDict):
    """An artifact used by a retained version of a service."""

    sha256: str
    size: int
    services: list[str]
    is_here: bool


class ArtifactOffer(TypedDict):
    """An artifact that the caller wants to upload."""

    size: int


class ArtifactStored(TypedDict):
    """Whether the cluster has an artifact."""

    sha256: str
    size: int
    is_stored: bool


class ArtifactsInUse(TypedDict):
    """The artifacts used by retained service versions."""

    items: list[ArtifactInUse]


class AvoidedNode(TypedDict):
    """A node that gets no more tasks of a run. Failures on it were not counted against the retries."""

    node_id: int
    node_name: str
    text: str


class Backoff(TypedDict):
    """How long a failed task waits before its next attempt."""

    delay: NotRequired[str]
    factor: NotRequired[int | float]
    max_delay: NotRequired[str]


class BackupSummary(TypedDict):
    """The scheduled backups of all servers."""

    newest_ms: int | None
    newest_on: int | None
    failing: list[int]


class BindingLockFields(TypedDict):
    name: str
    fence: int


class BindingNode(TypedDict):
    """The lease of the node with this id."""

    node: int


class CaCertificate(TypedDict):
    """A CA that this server trusts."""

    fingerprint: str
    not_after_ms: int
    signs: bool


class CertificateView(TypedDict):
    """A certificate, and when it is renewed."""

    kind: Literal["ca", "server", "join", "http", "node", "client"]
    id: int | None
    name: str
    not_after_ms: int | None
    renewed_by: Literal["itself", "ca_rotate", "operator"]
    renewed_ms: int | None
    error: str


class CertificatesAnswer(TypedDict):
    """CA and server certificates, then node and client certificates, earliest expiry first."""

    items: list[CertificateView]
    left_out: int


class ChosenRun(TypedDict):
    """A run of a job."""

    run: NotRequired[int]


class ChosenTasks(TypedDict):
    """A run of a job, or some of its tasks."""

    run: NotRequired[int]
    tasks: NotRequired[str | None]


class CommitStages(TypedDict):
    """
    Time spent in each consecutive stage of a commit, in microseconds, summed since the server started.

    Measured by the leader of a multi-server cluster, for the commits that it proposed.
    """

    commits: int
    engine_us: int
    log_us: int
    others_us: int
    apply_us: int
    hand_over_us: int


class Cordoned(TypedDict):
    """Whether to stop placing new replicas on a node."""

    cordoned: bool


class DeclaredKeys(TypedDict):
    """Some keys of the version that a job's newest run has."""

    timeout_ms: int | None
    parallel: int
    workdir: str | None
    user: str | None
    select: str
    env: dict[str, str]


class Device(TypedDict):
    """A device of a machine, such as a GPU."""

    kind: str
    id: str


class DeviceUse(TypedDict):
    """A device, or a share of one, that a replica holds."""

    kind: str
    id: str
    thousandths: int
    holder: str


class Disconnect(TypedDict):
    """What happens to replicas when their node is lost."""

    lost_after: NotRequired[str]
    stop_on_worker_after: NotRequired[str]
    replace: NotRequired[bool]


class Drain(TypedDict):
    """Why and how a node is being drained."""

    by: str
    reason: str
    since_ms: int
    force: bool
    keep_serving: NotRequired[bool]


class Draining(TypedDict):
    """Whether to drain a node, and how."""

    draining: bool
    force: NotRequired[bool]
    reason: NotRequired[str]
    keep_serving: NotRequired[bool]


class EarlierRelease(TypedDict):
    """The release to roll back to."""

    to: NotRequired[int]
    force: NotRequired[bool]


class EndpointShown(TypedDict):
    """One port of a replica that can receive requests."""

    endpoint: str
    address: str
    port: int
    replica: str
    version: int
    node: str
    node_id: int


class EndpointsShown(TypedDict):
    """The endpoints of a service, sorted by slot."""

    service: str
    port: str | None
    items: list[EndpointShown]
    notes: NotRequired[list[str]]
    stale: NotRequired[bool]


Event = TypedDict(
    "Event",
    {
        "class": Literal["audit", "membership", "liveness", "services"],
        "revision": int,
        "at_ms": int,
        "kind": Literal[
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
        ],
        "node_id": int,
        "node_name": str,
        "service": str,
        "reason": Literal[
            "enrolled",
            "session_opened",
            "connection_lost",
            "lease_expired",
            "not_reconnected",
            "leaving",
            "removed",
        ]
        | None,
        "detail": str,
        "actor": str,
        "folded": int,
        "text": NotRequired[str],
    },
)


class Expiry(TypedDict):
    """A new TTL of a key."""

    ttl_ms: NotRequired[int]
    if_revision: NotRequired[int]


class ExpiryChanged(TypedDict):
    """A key after a write."""

    key: str
    revision: int
    expires_ms: int | None


class FailureExample(TypedDict):
    """The first attempt that failed in this way and was not retried."""

    task: int
    attempt: int
    node_id: int
    node_name: str


class FormerReplica(TypedDict):
    """A replica that has ended; its node keeps its output for a while."""

    name: str
    slot: int
    fence: int
    version: int
    node_id: int
    node_name: str
    stop_cause: NotRequired[
        Literal[
            "update",
            "rollback",
            "restart",
            "secret",
            "scale_down",
            "service_stopped",
            "removed",
            "failed",
            "drain",
            "forced_drain",
            "worker_shutdown",
            "rebalance",
            "node_unsuited",
            "replaced",
            "volume_copy",
            "node_removed",
            "restore",
            "node_lost",
            "cancelled",
            "preempted",
            "gang_broken",
            "idle",
            "requeued",
        ]
    ]


class FoundVolume(TypedDict):
    """Data on a node that no volume's record refers to."""

    name: str
    project: str
    shared: bool
    service: str
    slot: int
    volume: str
    node_id: int
    node: str | None
    path: str | None
    size_bytes: int | None
    detail: str
    state: Literal["found"]
    copy_id: int


class GpuCounts(TypedDict):
    """The GPUs of a cluster."""

    total: int
    held: dict[str, int]


class GrantsChange(TypedDict):
    """Grants of a worker or a client to add and to remove."""

    add: NotRequired[list[str]]
    remove: NotRequired[list[str]]


class GrantsChanged(TypedDict):
    """The grants that were added and removed."""

    id: int
    add: list[str]
    remove: list[str]


class Health(TypedDict):
    """A replica's health check: one of `http`, `https`, `tcp` or `exec`."""

    http: NotRequired[str | None]
    https: NotRequired[str | None]
    allow_4xx: NotRequired[bool]
    tcp: NotRequired[bool]
    exec: NotRequired[list[str] | None]
    port: NotRequired[str | None]
    address: NotRequired[str | None]
    headers: NotRequired[dict[str, str]]
    every: NotRequired[str]
    timeout: NotRequired[str]
    start_within: NotRequired[str]
    failures: NotRequired[int]


class Held(TypedDict):
    """Whether to hold the feature level at its current value."""

    held: bool


class Identity(TypedDict):
    """The caller's identity and permissions."""

    name: str
    scope: Literal["none", "monitor", "read", "operate", "admin"]
    grants: list[str]
    project: NotRequired[str]
    can_operate: bool
    is_session: bool
    expires_ms: int | None


class ImageBuild(TypedDict):
    """How `apply --build` builds `image`. A string is shorthand for `context`."""

    context: NotRequired[str]
    dockerfile: NotRequired[str | None]
    target: NotRequired[str | None]
    args: NotRequired[dict[str, str]]
    args_from_env: NotRequired[list[str]]


class Increment(TypedDict):
    """An addition to a counter."""

    by: NotRequired[int]
    ttl_ms: NotRequired[int]


class Incremented(TypedDict):
    """A counter after an addition."""

    key: str
    revision: int
    expires_ms: int | None
    counter: int


class JobSchedule(TypedDict):
    """A job's schedule. A string is shorthand for `cron`; the servers validate it and the zone."""

    cron: str
    zone: NotRequired[str]
    overlap: NotRequired[Literal["skip", "queue", "replace", "allow"]]
    catch_up: NotRequired[str]


class JoiningServer(TypedDict):
    """A server that has enrolled but is not yet a member."""

    id: int
    raft_addr: str


class KeyCount(TypedDict):
    """The number of keys with a prefix."""

    count: int


class KeyList(TypedDict):
    """Keys to read."""

    keys: list[str]


class LabelsChange(TypedDict):
    """The node labels to set and remove."""

    set: NotRequired[dict[str, str]]
    unset: NotRequired[list[str]]


class LabelsChanged(TypedDict):
    """The labels that were set and removed."""

    id: int
    set: dict[str, str]
    unset: list[str]


class LaneView(TypedDict):
    """A replica of a job, which runs tasks one after another and keeps their output."""

    slot: int
    fence: int
    node_id: int
    node_name: str
    state: (
        Literal[
            "fetching",
            "installing",
            "starting",
            "healthy",
            "unhealthy",
            "failed",
            "stopping",
            "unknown",
        ]
        | None
    )
    detail: str
    task: int | None
    attempt: int | None
    restarts: NotRequired[int]
    stop_cause: NotRequired[
        Literal[
            "update",
            "rollback",
            "restart",
            "secret",
            "scale_down",
            "service_stopped",
            "removed",
            "failed",
            "drain",
            "forced_drain",
            "worker_shutdown",
            "rebalance",
            "node_unsuited",
            "replaced",
            "volume_copy",
            "node_removed",
            "restore",
            "node_lost",
            "cancelled",
            "preempted",
            "gang_broken",
            "idle",
            "requeued",
        ]
    ]


class LeftView(TypedDict):
    """The files that the tasks of a run have left on their nodes."""

    files: int
    bytes: int
    nodes: list[str]
    task: int
    names: list[str]
    deleted: bool


class Level(TypedDict):
    """A log level."""

    level: str


class LevelChanged(TypedDict):
    """The log level now in effect."""

    level: str


class LockClaim(TypedDict):
    """The state of the caller's claim on a lock."""

    name: str
    fence: int
    claim: Literal["held", "waiting", "gone"]


class LockModeClaimFields(TypedDict):
    attempts: int


class LockModeSemaphoreFields(TypedDict):
    permits: int


class LockModeSharedFields(TypedDict):
    pass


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


class Logs(TypedDict):
    """How much of a replica's output is kept."""

    max_bytes: NotRequired[str]
    files: NotRequired[int]
    keep_stopped: NotRequired[str]


class Lost(TypedDict):
    """A range of events that is no longer available to the client."""

    after: int
    resumes_after: int
    complete_from: int
    revision: int
    why: Literal["ahead_of_the_log", "other_history", "no_longer_kept"]


class MachineChosen(TypedDict):
    """The machine that was chosen."""

    id: int
    machine: Literal["current", "refused"]


class MachineWanted(TypedDict):
    """One of two machines that have claimed a node."""

    machine: Literal["current", "refused"]


class MemberSight(TypedDict):
    """A node's view of the other nodes, in mode `static`."""

    leader: int
    misses: list[int]


class Missing(TypedDict):
    """Why the output of a replica can't be read."""

    replica: str
    node_name: str
    text: str


class Mount(TypedDict):
    """A file or folder that is mounted in the container. A string is shorthand for `path`."""

    path: str
    writable: NotRequired[bool]


class Moves(TypedDict):
    """How many replicas to move."""

    max_moves: NotRequired[int]


class NewApiToken(TypedDict):
    """An API token to create."""

    name: str
    scope: NotRequired[Literal["none", "monitor", "read", "operate", "admin"]]
    project: NotRequired[str | None]
    user: NotRequired[str | None]
    grants: NotRequired[list[str]]
    ttl_secs: NotRequired[int]


class NewName(TypedDict):
    """A new name for a worker or a client."""

    name: str


class NewProject(TypedDict):
    """A project to create."""

    user: NotRequired[str | None]
    quota: NotRequired[dict[str, float | str | None]]
    weight: NotRequired[int]
    max_priority: NotRequired[int]
    allow_paths: NotRequired[list[str]]
    select: NotRequired[str]
    sandbox: NotRequired[bool]
    max_time_ms: NotRequired[int]
    defaults: NotRequired[dict[str, float | str | None]]
    owner_quota: NotRequired[dict[str, float | str | None]]
    no_services: NotRequired[bool]
    hard_limits: NotRequired[bool]
    preemptible: NotRequired[bool]
    trusted: NotRequired[bool]
    name: str


class NewRelease(TypedDict):
    """The services and jobs of a release."""

    declarations: list[dict[str, Any]]
    message: NotRequired[str]
    commit: NotRequired[str]
    prune: NotRequired[bool]
    accept_volumes: NotRequired[list[str]]
    force: NotRequired[bool]
    dry_run: NotRequired[bool]


class NewScale(TypedDict):
    """Either a number of replicas or a relative change, not both."""

    replicas: NotRequired[int]
    by: NotRequired[int]


class NewSecret(TypedDict):
    """A secret's value."""

    value: str
    for_job: NotRequired[bool]
    deduplicate: NotRequired[bool]


class NewSecrets(TypedDict):
    """The values of several secrets."""

    values: dict[str, str]


class NewServer(TypedDict):
    """A server to add."""

    id: int
    raft_addr: str
    api_addr: str
    learner: NotRequired[bool]


class NewSignInCode(TypedDict):
    """The session that a sign-in code will create."""

    scope: NotRequired[Literal["read", "operate"]]
    ttl_secs: NotRequired[int]


class NewToken(TypedDict):
    """A bootstrap token to create."""

    name: NotRequired[str]
    role: NotRequired[Literal["worker", "server", "client"]]
    ttl_secs: NotRequired[int]
    longest: NotRequired[bool]
    uses: NotRequired[int]
    labels: NotRequired[dict[str, str]]
    labels_allowed: NotRequired[list[str]]
    grants: NotRequired[list[str]]


class NewValue(TypedDict):
    """A value to write."""

    value: str
    ttl_ms: NotRequired[int]
    if_revision: NotRequired[int]


class NodeCheck(TypedDict):
    """The result of one check of a node's machine."""

    name: str
    status: Literal["ok", "warning", "failed"]
    detail: str
    fix: str


class NodeChecks(TypedDict):
    """What a node's machine can run, and what it lacks."""

    items: list[NodeCheck]
    unavailable: str | None


class NodeCordoned(TypedDict):
    """Whether the node is cordoned: no new replicas are placed on it."""

    id: int
    cordoned: bool


class NodeDraining(TypedDict):
    """Whether the node is draining."""

    id: int
    draining: bool


class NodeNetwork(TypedDict):
    """A node's settings for private networks."""

    support: Literal["not_root", "no_tools", "range_overlaps", "ready"]
    range: str
    port: int
    key: str


class NodeReason(TypedDict):
    """Why a replica is not placed on a node."""

    node_id: int
    node_name: str
    reason: str
    text: str


class NodeRemoved(TypedDict):
    """The node that was removed."""

    id: int
    removed: bool


class OwnedItem(TypedDict):
    """A service, or a job with a schedule or with runs that have not ended."""

    name: str
    is_job: bool
    next_run_ms: int | None
    runs: list[int]
    user: NotRequired[str]


class OwnedWork(TypedDict):
    """The services and jobs that an owner has running, queued or scheduled."""

    items: list[OwnedItem]
    total: int


class OwnerUsage(TypedDict):
    """The resources that one owner has reserved in one project, multiplied by the time for which they were reserved."""

    project: str
    owner: str
    cpu_seconds: float
    memory_gib_seconds: float
    device_seconds: dict[str, float]


class PartChanged(TypedDict):
    """A service or job that a change of its application affected."""

    name: str
    kind: Literal["service", "job"]
    action: Literal["created", "updated", "unchanged", "rerun", "retried", "removed"]
    version: int
    revision: int
    run: int | None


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


class PeerListsView(TypedDict):
    """The nodes whose `cluster.peers` differs from that of the responding node."""

    different: list[int]
    too_different: list[int]
    excluded_by: list[int]


class Piece(TypedDict):
    """Output of a replica: a chunk as it was read, or a line without its newline."""

    replica: str
    node_name: str
    text: str
    at_ms: int
    stream: str
    fence: NotRequired[int]
    task: NotRequired[int]
    data: NotRequired[str]
    size: NotRequired[int]


class Place(TypedDict):
    """Placement preferences for replicas."""

    affinity: NotRequired[Literal["spread", "pack", "pin", "auto"]]
    over: NotRequired[str | None]
    max_per_node: NotRequired[int]
    max_per_zone: NotRequired[int]
    node: NotRequired[int | None]
    nodes: NotRequired[list[int]]
    exclude: NotRequired[list[int]]
    partitions: NotRequired[list[str]]
    features: NotRequired[list[str]]
    gpu_type: NotRequired[str | None]


class PlannedDrain(TypedDict):
    """A drain to preview."""

    nodes: list[int]
    force: NotRequired[bool]
    keep_serving: NotRequired[bool]


class PortRange(TypedDict):
    """An inclusive range of ports; 0 means no ports."""

    first: int
    last: int


class PrefixDeleted(TypedDict):
    """The result of deleting a prefix."""

    deleted: int


class ProblemDocument(TypedDict):
    """An error in RFC 9457 format."""

    type: Literal["about:blank"]
    title: str
    status: int
    detail: str
    code: str
    hint: str
    revision: NotRequired[int]
    field: NotRequired[str]
    advice: NotRequired[list[Advice]]


class Profile(TypedDict):
    """What a machine reports about itself at enrolment; 0 and "" mean unknown."""

    os: NotRequired[str]
    arch: NotRequired[str]
    version: NotRequired[str]
    cpu_cores: NotRequired[int]
    memory_bytes: NotRequired[int]
    disk_bytes: NotRequired[int]
    commit: NotRequired[str]


class Progress(TypedDict):
    """How far the output of a replica has been read."""

    fence: int
    slot: NotRequired[int]
    node_id: NotRequired[int]
    node_name: NotRequired[str]
    position: int
    end: int | None
    ended: bool
    failed: bool
    gap: bool


class ProjectRemoved(TypedDict):
    """The project that was removed."""

    name: str
    removed: bool


class ProjectSettings(TypedDict):
    """Settings of a project. In an update, omitted fields keep their values."""

    user: NotRequired[str | None]
    quota: NotRequired[dict[str, float | str | None]]
    weight: NotRequired[int]
    max_priority: NotRequired[int]
    allow_paths: NotRequired[list[str]]
    select: NotRequired[str]
    sandbox: NotRequired[bool]
    max_time_ms: NotRequired[int]
    defaults: NotRequired[dict[str, float | str | None]]
    owner_quota: NotRequired[dict[str, float | str | None]]
    no_services: NotRequired[bool]
    hard_limits: NotRequired[bool]
    preemptible: NotRequired[bool]
    trusted: NotRequired[bool]


class ProjectShown(TypedDict):
    """A project: its settings, and what is in it."""

    name: str
    user: str | None
    uid: int
    quota: dict[str, float]
    weight: int
    max_priority: int | None
    allow_paths: list[str]
    select: str
    sandbox: bool
    max_time_ms: int | None
    defaults: dict[str, float]
    owner_quota: dict[str, float]
    no_services: bool
    hard_limits: bool
    preemptible: bool
    trusted: bool
    services: int
    jobs: int
    tokens: list[str]
    notes: list[str]


class ProjectsListed(TypedDict):
    """Projects: `default` first, then by name."""

    items: list[ProjectShown]


class QueueEntry(TypedDict):
    """A run that has not ended, or a service that holds resources or waits for room."""

    position: int | None
    project: str
    owner: str
    name: str
    run: int | None
    priority: int | None
    preemptible: bool
    resources: Amounts
    running: int
    waiting: int
    created_ms: int
    reason: str | None
    command: NotRequired[str]
    expected_start_ms: NotRequired[int]
    nodes: NotRequired[list[str]]
    title: NotRequired[str]


class Quota(TypedDict):
    """Maximum resources that a project may reserve at a time. A resource that is not listed has no limit."""

    cpu_millicores: NotRequired[int | None]
    memory_bytes: NotRequired[int | None]
    devices: dict[str, int]


class Readiness(TypedDict):
    """Whether workers can enrol and report."""

    status: Literal["ready", "not ready"]


class ReasonCount(TypedDict):
    """Why a replica is not placed on a group of nodes. The counts in a list add up to the number of nodes, and the group with the node that comes closest is first."""

    reason: str
    nodes: int
    text: str
    node_id: int
    node_name: NotRequired[str]


class ReleasePart(TypedDict):
    """A service or job of a release."""

    name: str
    kind: Literal["service", "job"]
    version: int
    run: int | None
    changed: bool


class ReleaseView(TypedDict):
    """One release."""

    number: int
    state: Literal["rolling", "succeeded", "failed", "superseded"]
    reason: str
    failed: str
    returned_to: int | None
    message: str
    commit: str
    owner: str
    at_ms: int
    ended_ms: int | None
    rollback_of: int | None
    prune: list[str]
    parts: list[ReleasePart]


class RemoteAccess(TypedDict):
    """How another machine reaches this API."""

    cluster_id: str
    urls: list[str]
    ca_pem: str


class Renamed(TypedDict):
    """The new name."""

    id: int
    name: str


class Renewal(TypedDict):
    """The lease to renew."""

    fence: int
    wait_ms: NotRequired[int]


class ReplicaUsage(TypedDict):
    """What a replica or a task uses now."""

    name: str
    node: str
    node_id: int
    cpu: float | None
    memory_bytes: int | None
    asked_cpu: float
    asked_memory_bytes: int
    gpus: float
    detail: str


class ReplicaView(TypedDict):
    """A replica."""

    name: str
    fence: int
    slot: int
    version: int
    node_id: int
    node_name: str
    state: Literal[
        "fetching",
        "installing",
        "starting",
        "healthy",
        "unhealthy",
        "failed",
        "stopping",
        "unknown",
    ]
    restarts: int
    detail: str
    ports: dict[str, int]
    address: NotRequired[str]
    is_endpoint: NotRequired[bool]
    since_ms_ago: int | None
    trial: NotRequired[Literal["pending", "passed", "failed"]]
    stop_cause: NotRequired[
        Literal[
            "update",
            "rollback",
            "restart",
            "secret",
            "scale_down",
            "service_stopped",
            "removed",
            "failed",
            "drain",
            "forced_drain",
            "worker_shutdown",
            "rebalance",
            "node_unsuited",
            "replaced",
            "volume_copy",
            "node_removed",
            "restore",
            "node_lost",
            "cancelled",
            "preempted",
            "gang_broken",
            "idle",
            "requeued",
        ]
    ]


class ResourceUse(TypedDict):
    """A worker's resource usage at its last report."""

    cpu_millicores: int
    memory_bytes: int
    disk_bytes: int


class Resources(TypedDict):
    """The resources that one replica needs."""

    cpu: NotRequired[int | float]
    memory: NotRequired[str]
    devices: NotRequired[dict[str, int | float]]
    limit: NotRequired[Literal["none", "hard"]]
    pids: NotRequired[int | None]
    exclusive: NotRequired[bool]
    all_memory: NotRequired[bool]


class Restart(TypedDict):
    """When a replica that has exited is restarted on its node."""

    on: NotRequired[Literal["always", "failure", "never"]]
    delay: NotRequired[str]
    factor: NotRequired[int | float]
    max_delay: NotRequired[str]
    jitter: NotRequired[int | float]
    reset_after: NotRequired[str]
    give_up: NotRequired[int | Literal["never"]]


class RevivedRun(TypedDict):
    """A run that a retry has queued again."""

    job: str
    run: int


class Rotation(TypedDict):
    """Options for rotating an API token's secret."""

    ttl_secs: NotRequired[int]
    keep_secs: NotRequired[int]


class RotationMissing(TypedDict):
    """The servers, nodes and tokens that the rotation is waiting for."""

    servers: list[int]
    nodes: list[int]
    node_count: int
    tokens: list[str]


class Route(TypedDict):
    """The requests that the ingress sends to a service."""

    host: str | list[str]
    path: NotRequired[str]
    port: NotRequired[str | None]
    middlewares: NotRequired[str | list[str]]


class RouteSummary(TypedDict):
    """A host and path whose requests the ingress sends to a service."""

    service: str
    project: str
    host: str
    path: str
    port: str
    middlewares: list[str]
    missing_middlewares: list[str]
    versions: list[int]
    endpoints: int


class RoutesAnswer(TypedDict):
    """Routes, sorted by project, host and path."""

    items: list[RouteSummary]


class RunToCancel(TypedDict):
    """A run of a job, and how to end its tasks."""

    run: NotRequired[int]
    tasks: NotRequired[str | None]
    now: NotRequired[bool]


class RunTotals(TypedDict):
    """Run counts since the job was created."""

    succeeded: int
    failed: int
    cancelled: int
    missed: int
    skipped: int


class Schedule(TypedDict):
    """A job's schedule."""

    cron: str
    zone: NotRequired[str]
    overlap: NotRequired[Literal["skip", "queue", "allow", "replace"]]
    catch_up_ms: NotRequired[int]


class SecretHolder(TypedDict):
    """An API token. Its secret is never stored."""

    name: str
    server_id: int | None
    scope: Literal["none", "monitor", "read", "operate", "admin"]
    grants: list[str]
    created_ms: int
    expires_ms: int | None
    previous_expires_ms: int | None
    project: NotRequired[str]
    user: NotRequired[str]


class SecretRemoved(TypedDict):
    """The secret that was removed."""

    name: str
    removed: bool


class SecretStored(TypedDict):
    """The result of writing a secret."""

    name: str
    version: int
    changed: bool
    restarted: list[str]
    outdated: NotRequired[list[str]]


class SecretSummary(TypedDict):
    """A secret, without its value."""

    name: str
    version: int
    updated_ms: int
    updated_by: str
    services: list[str]
    jobs: NotRequired[list[str]]
    is_readable: bool
    for_job: NotRequired[bool]


class SecretVersion(TypedDict):
    """One of several secrets that were written."""

    name: str
    version: int
    changed: bool


class SecretsAnswer(TypedDict):
    """All secrets, sorted by name."""

    items: list[SecretSummary]


class SecretsStored(TypedDict):
    """The result of writing several secrets in one step."""

    secrets: list[SecretVersion]
    restarted: list[str]
    outdated: list[str]


class ServerAdded(TypedDict):
    """The server that was added."""

    id: int
    raft_addr: str
    api_addr: NotRequired[str]
    voter: bool


class ServerClock(TypedDict):
    """A server's wall clock, as measured by the responding server."""

    id: int
    skew_ms: int | None
    rtt_ms: int


class ServerLevels(TypedDict):
    """The inclusive range of feature levels that a server supports."""

    id: int
    min: int
    max: int


class ServerRemoved(TypedDict):
    """The server that was removed."""

    id: int
    removed: bool


class ServiceChanged(TypedDict):
    """The result of a change, or of a dry run."""

    name: str
    revision: int
    version: int
    wanted: int
    is_new: bool
    start: int
    stop: int
    move: int
    pending: int
    reasons: list[ReasonCount]
    notes: list[str]
    cancelled: NotRequired[list[int]]
    partial: NotRequired[list[int]]
    revived: NotRequired[list[RevivedRun]]
    run: NotRequired[int]
    up_to_date: NotRequired[bool]


class SignInCode(TypedDict):
    """A one-time code, valid at any server while the one that issued it runs."""

    code: str
    expires_ms: int


class Sourced(TypedDict):
    """A service or job with the file that it was last applied from."""

    name: str
    kind: Literal["service", "job"]
    source: str


class SourcesPage(TypedDict):
    """The services and jobs that were applied from the files of one folder."""

    items: list[Sourced]


class Spread(TypedDict):
    """How quickly members renew their certificates."""

    spread_secs: NotRequired[int]


class Stop(TypedDict):
    """How a replica is asked to stop, and when it is killed."""

    signal: NotRequired[str]
    timeout: NotRequired[str]
    unready_first: NotRequired[str]


class StoredOutput(TypedDict):
    """The outputs or the checkpoint of one task: a tar archive in the store of artifacts."""

    sha256: str
    size: int


class StrandedReplica(TypedDict):
    """A replica that can't move off a node."""

    service: str
    slot: int
    node_id: int
    node_name: str
    down: bool
    reason: Literal["volume", "pinned", "no_place"]
    text: str


class Successor(TypedDict):
    """The server to transfer leadership to."""

    to: NotRequired[int]


class Target(TypedDict):
    """The version to roll back to."""

    to: NotRequired[int]


class TaskEndExit(TypedDict):
    """The task exited with this non-zero code."""

    exit: int


class TaskEndNoOutput(TypedDict):
    """The task exited with 0, but its outputs could not be stored, for this reason."""

    no_output: str


class TaskEndNotStarted(TypedDict):
    """The task's program could not be started, for this reason."""

    not_started: str


class TaskEndSignal(TypedDict):
    """The task was killed by the signal with this number."""

    signal: int


class TaskRow(TypedDict):
    """Consecutive tasks with the same state. Ended tasks have a node and timestamps only in runs of up to 1,001 tasks."""

    first: int
    last: int
    state: Literal["pending", "running", "succeeded", "failed", "cancelled"]
    detail: NotRequired[str]
    end: NotRequired[
        TaskEndExit
        | TaskEndSignal
        | TaskEndNotStarted
        | TaskEndNoOutput
        | Literal["succeeded", "timed_out", "out_of_memory", "interrupted", "returned", "cancelled"]
    ]
    ended_ms: NotRequired[int]
    lane_state: NotRequired[
        Literal[
            "fetching",
            "installing",
            "starting",
            "healthy",
            "unhealthy",
            "failed",
            "stopping",
            "unknown",
        ]
    ]
    node_name: NotRequired[str]
    restarts: NotRequired[int]
    started_ms: NotRequired[int]
    stopping: NotRequired[bool]


class TaskView(TypedDict):
    """One task."""

    index: int
    state: Literal["pending", "running", "succeeded", "failed"]
    attempt: int | None
    text: str | None
    restarts: NotRequired[int]


class Token(TypedDict):
    """The record of a bootstrap token. The token string itself is never stored."""

    jti: str
    name: str
    created_ms: int
    expires_ms: int
    role: Literal["worker", "server", "client"]
    uses_max: int
    labels: dict[str, str]
    labels_allowed: list[str]
    grants: list[str]
    revoked: bool
    use_count: int


class TokenMade(TypedDict):
    """A new bootstrap token. The token string is returned only once."""

    jti: str
    name: str
    token: str
    cluster_id: str
    expires_ms: int
    role: Literal["worker", "server", "client"]
    uses_max: int
    labels: dict[str, str]
    labels_allowed: list[str]
    grants: list[str]
    join_addresses: list[str]


class TokenNodesPage(TypedDict):
    """Ids of the nodes or servers that enrolled with a token, including removed ones, in ascending order."""

    revision: int
    consistency: NotRequired[Literal["stale"]]
    items: list[int]


class TokenRevoked(TypedDict):
    """The token that was revoked."""

    jti: str
    revoked: bool


class TokensPage(TypedDict):
    """A page of bootstrap tokens, sorted by id."""

    revision: int
    consistency: NotRequired[Literal["stale"]]
    items: list[Token]


class Transacted(TypedDict):
    """The result of a committed transaction."""

    revision: int


class Transaction(TypedDict):
    """Writes that are applied atomically."""

    writes: dict[str, str | None]
    if_revisions: NotRequired[dict[str, int]]
    ttls_ms: NotRequired[dict[str, int]]


class Transferred(TypedDict):
    """The new leader."""

    leader: int


class Update(TypedDict):
    """How a new version is rolled out."""

    parallel: NotRequired[int]
    order: NotRequired[Literal["start_first", "stop_first"]]
    healthy_for: NotRequired[str]
    healthy_within: NotRequired[str]
    max_failures: NotRequired[int]
    on_failure: NotRequired[Literal["rollback", "hold"]]


class Usage(TypedDict):
    """Resource usage of attempts."""

    cpu_ms: int
    peak_bytes: int
    slowest_ms: int
    slowest_task: int


class UsageAnswer(TypedDict):
    """The replicas and running tasks, sorted by name."""

    items: list[ReplicaUsage]


class UsageReport(TypedDict):
    """Usage by project and owner."""

    items: list[OwnerUsage]
    since_ms: int
    until_ms: int


class ValueWritten(TypedDict):
    """A key that was written or deleted."""

    key: str
    revision: int


class Verdict(TypedDict):
    """A health with its reason."""

    health: Literal["down", "failed", "degraded", "unknown", "updating", "ok", "stopped"]
    reason: str
    alarm: bool
    advice: NotRequired[list[Advice]]


class VersionNote(TypedDict):
    """The message and git commit of a version. Changing only the note does not create a new version."""

    message: NotRequired[str]
    commit: NotRequired[str]
    accept_volumes: NotRequired[list[str]]
    application: NotRequired[str]
    source: NotRequired[str]


class VersionView(TypedDict):
    """A retained version of a service."""

    version: int
    at_ms: int
    by: str
    proven: NotRequired[bool]
    note: NotRequired[VersionNote]


class Volume(TypedDict):
    """A folder that outlives replicas."""

    host: NotRequired[str | None]
    shared: NotRequired[bool]
    read_only: NotRequired[bool]
    at: NotRequired[str | None]
    seed: NotRequired[bool]


class VolumeAdopted(TypedDict):
    """A volume that now uses data that was found on a worker's disk."""

    name: str
    project: str
    node_id: int
    node: str


class VolumeAdoption(TypedDict):
    """Which data to adopt."""

    node: NotRequired[str | None]


class VolumeCopied(TypedDict):
    """The result of an export, an import or a move."""

    names: list[str]
    project: str
    node_id: int
    node: str
    bytes: int


class VolumeMove(TypedDict):
    """Where to move a volume."""

    to: NotRequired[str | None]


class VolumeRemoved(TypedDict):
    """The volume that was removed."""

    name: str
    data_deleted: bool


class VolumeSkipped(TypedDict):
    """Volume data that was found on a worker's disk, but not adopted."""

    name: str
    project: str
    why: str


class VolumeSummary(TypedDict):
    """A named volume."""

    name: str
    project: str
    shared: bool
    service: str
    slot: int
    volume: str
    node_id: int
    node: str | None
    path: str | None
    size_bytes: int | None
    detail: str
    created_ms: int
    state: Literal["in_use", "wanted", "unused"]
    is_missing: bool
    users: list[str]


class VolumeUsers(TypedDict):
    """Services and jobs that are about to be applied together."""

    declarations: list[dict[str, Any]]


class VolumeUsersChecked(TypedDict):
    """The services and jobs that can share their volumes."""

    names: list[str]


class VolumesAdopted(TypedDict):
    """The result of adopting all found volumes."""

    adopted: list[VolumeAdopted]
    skipped: list[VolumeSkipped]


class VolumesAnswer(TypedDict):
    """Named volumes, sorted by service, slot and name."""

    items: list[VolumeSummary]
    found: list[FoundVolume]
    unreported: NotRequired[list[int]]


class WaitingView(TypedDict):
    """A version that is not rolled out until its needs are met."""

    version: int
    failed: bool
    text: str
    awaited: NotRequired[dict[str, int]]


class WantedLock(TypedDict):
    """A request to acquire a lock."""

    holder: str
    owner: NotRequired[str]
    ttl_ms: NotRequired[int]
    queue: NotRequired[bool]


class WorkerCounts(TypedDict):
    """Node counts by state, their total, and the number with a session (null if the server is not the leader)."""

    Ready: int
    Suspect: int
    Unreachable: int
    Draining: int
    Left: int
    total: int
    connected: int | None


class WrittenView(TypedDict):
    """The files that a replica has created or changed in its own folder, which no volume has."""

    slot: int
    fence: int
    node_id: int
    node_name: str
    files: int
    names: list[str]
    databases: list[str]
    folder: str


class ApiTokenCreated(TypedDict):
    """A new API token. Its secret is returned only once."""

    name: str
    secret: str
    expires_ms: int | None
    access: RemoteAccess | None


class ApiTokenRevoked(TypedDict):
    """The API token that was revoked."""

    name: str
    revoked: bool
    work: NotRequired[OwnedWork]


class ApiTokensPage(TypedDict):
    """All API tokens, sorted by name, followed by the servers that have a secret of their own."""

    revision: int
    consistency: NotRequired[Literal["stale"]]
    items: list[SecretHolder]


class ApplicationChanged(TypedDict):
    """What a request has done to an application, or would do."""

    name: str
    release: int | None
    rollback_of: int | None
    parts: list[PartChanged]
    prune: list[str]
    left_over: list[str]
    notes: list[str]


class ApplicationMember(TypedDict):
    """A service or job of an application, as it is now."""

    name: str
    kind: Literal["service", "job"]
    version: int | None
    standing: Literal["released", "changed", "left_over", "missing"]
    verdict: Verdict


class ApplicationSummary(TypedDict):
    """A summary of an application."""

    name: str
    verdict: Verdict
    release: ReleaseView
    current: int | None
    rollback_to: int | None
    is_settled: bool
    services: int
    jobs: int


class ApplicationView(TypedDict):
    """An application with its kept releases, and its services and jobs."""

    name: str
    verdict: Verdict
    release: ReleaseView
    current: int | None
    rollback_to: int | None
    is_settled: bool
    services: int
    jobs: int
    releases: list[ReleaseView]
    members: list[ApplicationMember]
    published: NotRequired[dict[str, list[str]]]


class ApplicationsPage(TypedDict):
    """The applications."""

    items: list[ApplicationSummary]
    revision: int


class BindingLock(TypedDict):
    """A lock that is held."""

    lock: BindingLockFields


class ClientView(TypedDict):
    """A client: an identity without a lease."""

    id: int
    name: str
    enrolled_ms: int
    grants: list[str]
    profile: Profile
    token_jti: str
    certificate_not_after_ms: int | None


class ClientsPage(TypedDict):
    """A page of clients, sorted by id."""

    revision: int
    consistency: NotRequired[Literal["stale"]]
    items: list[ClientView]


class ClusterTime(TypedDict):
    """The cluster's time, and the servers' wall clocks."""

    time_ms: int
    agreed: bool
    servers: list[ServerClock]


class DrainPreview(TypedDict):
    """The replicas of services that a drain finds no other place for."""

    items: list[StrandedReplica]
    omitted: int


class EventsAnswer(TypedDict):
    """A page of events, sorted by revision."""

    revision: int
    consistency: NotRequired[Literal["stale"]]
    items: list[Event]
    first_kept: int
    lost: Lost | None


class FailureView(TypedDict):
    """Tasks that failed in the same way."""

    end: (
        TaskEndExit
        | TaskEndSignal
        | TaskEndNotStarted
        | TaskEndNoOutput
        | Literal["succeeded", "timed_out", "out_of_memory", "interrupted", "returned", "cancelled"]
    )
    text: str
    count: int
    tasks: list[list[int]]
    example: FailureExample


class FeatureLevel(TypedDict):
    """The cluster's active feature level. `servers` is empty in a single-server cluster."""

    level: int
    held: bool
    servers: list[ServerLevels]


class Finding(TypedDict):
    """The verdict on one part of the cluster."""

    kind: Literal["server", "node", "service", "job"]
    id: int | None
    name: str
    verdict: Verdict


class Inventory(TypedDict):
    """The resources that a worker offers to replicas."""

    os: str
    arch: str
    cpu_millicores: int
    memory_bytes: int
    devices: list[Device]
    ports: PortRange
    address: NotRequired[str]
    address_in_doubt: NotRequired[bool]
    attached: NotRequired[list[str]]
    containers: NotRequired[Literal["no_crun", "failed", "no_overlay", "no_podman", "images"]]
    feature_level: NotRequired[int | None]
    gpu_model: NotRequired[str]
    network: NotRequired[NodeNetwork | None]


class Job(TypedDict):
    """
    A job: a program that runs until it has succeeded, once or many times.

    The keys that define what to run, and where, are the same as in `Service`.
    """

    name: NotRequired[str]
    kind: NotRequired[Literal["job"]]
    artifact: NotRequired[Artifact | str | None]
    requirements: NotRequired[str | list[str] | None]
    extra_requirements: NotRequired[list[str]]
    python_version: NotRequired[str | None]
    build: NotRequired[list[str] | None]
    exec: NotRequired[list[str] | None]
    python: NotRequired[str | None]
    image: NotRequired[str | None]
    image_build: NotRequired[ImageBuild | str | None]
    args: NotRequired[list[str]]
    image_secret: NotRequired[str | None]
    image_digests: NotRequired[dict[str, str]]
    init: NotRequired[bool]
    pull: NotRequired[Literal["always", "once"]]
    sandbox: NotRequired[bool]
    user: NotRequired[str | None]
    workdir: NotRequired[str | None]
    umask: NotRequired[str | None]
    needs: NotRequired[list[str]]
    env: NotRequired[dict[str, str]]
    env_from_secret: NotRequired[dict[str, str]]
    files: NotRequired[dict[str, dict[str, str]]]
    allow_plaintext: NotRequired[list[str]]
    mounts: NotRequired[dict[str, Mount | str]]
    volumes: NotRequired[dict[str, Volume]]
    keep: NotRequired[list[str]]
    keep_with: NotRequired[str | None]
    allow: NotRequired[list[str]]
    select: NotRequired[str | None]
    os: NotRequired[str | None]
    arch: NotRequired[str | None]
    place: NotRequired[Place]
    resources: NotRequired[Resources]
    ports: NotRequired[dict[str, int | Literal["auto"]]]
    network: NotRequired[str | list[str]]
    stop: NotRequired[Stop]
    disconnect: NotRequired[Disconnect]
    logs: NotRequired[Logs]
    count: NotRequired[int]
    each: NotRequired[str | list[str] | dict[str, str | int] | None]
    parallel: NotRequired[int]
    retries: NotRequired[int]
    requeue: NotRequired[bool]
    requeue_on: NotRequired[list[int]]
    backoff: NotRequired[Backoff]
    timeout: NotRequired[str | None]
    priority: NotRequired[int]
    preemptible: NotRequired[bool]
    gang: NotRequired[bool]
    schedule: NotRequired[JobSchedule | None]
    needs_end: NotRequired[dict[str, Literal["any", "failure", "own_failure"]]]
    needs_tasks: NotRequired[dict[str, str]]
    serial_group: NotRequired[str | None]
    keep_runs: NotRequired[int]
    keep_for: NotRequired[str]
    temporary: NotRequired[bool]
    keep_results_for: NotRequired[str | None]
    outputs: NotRequired[list[str]]
    checkpoint: NotRequired[list[str]]
    interactive: NotRequired[bool]
    wait_for_reader: NotRequired[bool]


class JobChanged(TypedDict):
    """The result of a change to a job, or of a dry run."""

    name: str
    revision: int
    version: int
    is_new: bool
    up_to_date: NotRequired[bool]
    run: int | None
    cancelled: NotRequired[list[int]]
    revived: NotRequired[list[RevivedRun]]
    reasons: list[ReasonCount]
    notes: list[str]
    partial: list[int]


class LockModeClaim(TypedDict):
    """Holds one item of a work queue."""

    claim: LockModeClaimFields


class LockModeSemaphore(TypedDict):
    """Holds the lock together with a limited number of others."""

    semaphore: LockModeSemaphoreFields


class LockModeShared(TypedDict):
    """Holds the lock together with any number of others."""

    shared: LockModeSharedFields


class LockWaiter(TypedDict):
    """A caller that is waiting for a lock."""

    holder: str
    owner: str
    ttl_ms: int
    fence: int
    mode: NotRequired[LockModeShared | LockModeSemaphore | LockModeClaim]


class Member(TypedDict):
    """A server. `matched`, `lag`, `silent_ms` and `refused` are set only in the leader's response, and are null for the leader itself."""

    id: int
    name: str
    raft_addr: str
    api_addr: str
    worker_addr: str
    voter: bool
    role: Literal["leader", "voter", "learner", "node"]
    matched: int | None
    lag: int | None
    silent_ms: int | None
    refused: str | None
    verdict: NotRequired[Verdict]
    can_lead: NotRequired[bool]
    commit: NotRequired[str]
    unreached_by: NotRequired[list[int]]
    version: NotRequired[str]
    view: NotRequired[MemberSight]


class Node(TypedDict):
    """A node of the cluster."""

    connected: bool | None
    address: str | None
    ttl_ms: int
    next_beat_in_ms: int | None
    lease_remaining_ms: int | None
    last_beat_ago_ms: int | None
    resources: ResourceUse | None
    id: int
    name: str
    role: Literal["worker", "server", "client"]
    state: Literal["Ready", "Suspect", "Unreachable", "Draining", "Left"]
    reason: Literal[
        "enrolled",
        "session_opened",
        "connection_lost",
        "lease_expired",
        "not_reconnected",
        "leaving",
        "removed",
    ]
    detail: str
    since_ms: int
    enrolled_ms: int
    draining: bool
    drain: Drain | None
    cordoned: bool
    replicas: int
    labels: dict[str, str]
    profile: Profile
    inventory: Inventory | None
    ip: str | None
    grants: list[str]
    token_jti: str
    incarnation: str
    certificate_not_after_ms: int | None
    verdict: NotRequired[Verdict]
    devices_in_use: NotRequired[list[DeviceUse]]
    pinned_services: NotRequired[list[str]]
    reserved: NotRequired[Amounts]
    reserved_by_services: NotRequired[Amounts]
    volumes_in_use: NotRequired[list[str]]


class NodesListed(TypedDict):
    """A page of nodes, sorted by id unless `sort` says otherwise."""

    revision: int
    consistency: NotRequired[Literal["stale"]]
    items: list[Node]
    total: NotRequired[int]
    next_offset: NotRequired[int | None]
    counts: NotRequired[dict[str, int]]


class Output(TypedDict):
    """A part of the output of all replicas, sorted by time."""

    items: list[Piece]
    errors: list[Missing]
    cursors: str
    replicas: NotRequired[list[Progress]]


class ProjectTotals(TypedDict):
    """What a project holds, and what it waits for."""

    project: str
    weight: int
    quota: Quota
    held: Amounts
    unplaced: Amounts
    unplaced_count: int
    waiting: int


class QueueView(TypedDict):
    """A part of the queue, and its totals."""

    items: list[QueueEntry]
    total: int
    projects: list[ProjectTotals]
    capacity: Amounts
    held: Amounts
    waiting: int
    now_ms: int


class RotationAnswer(TypedDict):
    """A CA rotation in progress."""

    stage: Literal["trust", "sign"]
    started_ms: int
    missing: RotationMissing


class RunSummary(TypedDict):
    """A summary of a run. `succeeded`, `failed`, `running` and `pending` add up to `count`."""

    run: int
    version: int
    state: Literal["queued", "running", "cancelling", "succeeded", "failed", "cancelled"]
    resources: NotRequired[Amounts]
    by: str
    scheduled_ms: int | None
    created_ms: int
    started_ms: int | None
    ended_ms: int | None
    count: int
    succeeded: int
    failed: int
    running: int
    pending: int
    retried: int
    left_ms: int | None
    message: str | None
    verdict: NotRequired[Verdict]
    notes: NotRequired[list[str]]
    busy_ms: NotRequired[int]
    usage: NotRequired[Usage | None]
    outputs: NotRequired[int]
    awaited: NotRequired[dict[str, int]]
    checkpoints: NotRequired[int]
    earlier_ms: NotRequired[int]
    expected_start_ms: NotRequired[int]
    first_created_ms: NotRequired[int]
    kept_until_ms: NotRequired[int]
    left: NotRequired[LeftView]
    note: NotRequired[VersionNote]
    restarted: NotRequired[int]


class ServerList(TypedDict):
    """The servers of the cluster, sorted by id."""

    items: list[Member]
    joining: NotRequired[list[JoiningServer]]
    is_changing: bool
    leader: int | None
    term: int
    peer_lists: NotRequired[PeerListsView]
    retired: NotRequired[list[int]]
    notes: NotRequired[list[str]]


class Service(TypedDict):
    """
    A service: its name, how to run a replica, and the rules for managing its replicas.

    It also has the keys of `Workload`, which say what to run and where.
    """

    name: NotRequired[str]
    kind: NotRequired[Literal["service", "per_node"]]
    artifact: NotRequired[Artifact | str | None]
    requirements: NotRequired[str | list[str] | None]
    extra_requirements: NotRequired[list[str]]
    python_version: NotRequired[str | None]
    build: NotRequired[list[str] | None]
    exec: NotRequired[list[str] | None]
    python: NotRequired[str | None]
    image: NotRequired[str | None]
    image_build: NotRequired[ImageBuild | str | None]
    args: NotRequired[list[str]]
    image_secret: NotRequired[str | None]
    image_digests: NotRequired[dict[str, str]]
    init: NotRequired[bool]
    pull: NotRequired[Literal["always", "once"]]
    sandbox: NotRequired[bool]
    user: NotRequired[str | None]
    workdir: NotRequired[str | None]
    umask: NotRequired[str | None]
    needs: NotRequired[list[str]]
    env: NotRequired[dict[str, str]]
    env_from_secret: NotRequired[dict[str, str]]
    files: NotRequired[dict[str, dict[str, str]]]
    allow_plaintext: NotRequired[list[str]]
    mounts: NotRequired[dict[str, Mount | str]]
    volumes: NotRequired[dict[str, Volume]]
    keep: NotRequired[list[str]]
    keep_with: NotRequired[str | None]
    allow: NotRequired[list[str]]
    select: NotRequired[str | None]
    os: NotRequired[str | None]
    arch: NotRequired[str | None]
    place: NotRequired[Place]
    resources: NotRequired[Resources]
    ports: NotRequired[dict[str, int | Literal["auto"]]]
    network: NotRequired[str | list[str]]
    stop: NotRequired[Stop]
    disconnect: NotRequired[Disconnect]
    logs: NotRequired[Logs]
    replicas: NotRequired[int | None]
    singleton: NotRequired[bool]
    attached: NotRequired[bool]
    aliases: NotRequired[str | list[str]]
    hostname: NotRequired[str | None]
    publish: NotRequired[str | int | list[str | int]]
    disposable: NotRequired[list[str]]
    health: NotRequired[Health | None]
    route: NotRequired[Route | None]
    certificates: NotRequired[dict[str, str]]
    restart: NotRequired[Restart]
    update: NotRequired[Update]


class ServiceSummary(TypedDict):
    """A summary of a service."""

    name: str
    kind: Literal["service", "per_node", "job"]
    intent: Literal["run", "stop", "remove"]
    wanted: int
    ready: int
    serving: NotRequired[int]
    running: int
    pending: int
    moving: NotRequired[int]
    version: int
    phase: Literal["rolling", "done", "rolling_back", "rolled_back", "held"]
    paused: bool
    rollback_to: int | None
    revision: int
    message: str | None
    verdict: NotRequired[Verdict]
    abandoned_version: NotRequired[int | None]
    done_in_ms: NotRequired[int | None]
    repair_failure: NotRequired[str]
    repairing: NotRequired[int]
    waiting: NotRequired[WaitingView]


class ServicesListed(TypedDict):
    """A page of services, sorted by name unless `sort` says otherwise."""

    items: list[ServiceSummary]
    revision: int
    total: NotRequired[int]
    next_offset: NotRequired[int | None]
    counts: NotRequired[dict[str, int]]
    stale: NotRequired[bool]
    published: NotRequired[dict[str, list[str]]]


class Status(TypedDict):
    """
    A summary of the cluster, as seen by the responding server.

    Only the leader tracks worker heartbeats, so those fields are null in the responses of other servers.
    """

    cluster_id: str
    node_id: int
    version: str
    role: Literal["leader", "follower", "candidate", "learner", "stopped"]
    term: int
    leader: int | None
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
    listen: str
    gpus: NotRequired[GpuCounts]


class SupersededShown(TypedDict):
    """In mode `static`, a declaration made during a network partition and later superseded."""

    leader: int
    at_ms: int
    spec: Service | None


class ValueDocument(TypedDict):
    """A key and its value."""

    key: str
    value: str
    revision: int
    created_revision: int
    changed_ms: int
    binding: NotRequired[BindingNode | BindingLock]
    expires_ms: NotRequired[int]


class ValuesAnswer(TypedDict):
    """A page of values, sorted by key. An empty page marks the end."""

    items: list[ValueDocument]


class ValuesPage(TypedDict):
    """Values by key."""

    revision: int
    consistency: NotRequired[Literal["stale"]]
    items: list[ValueDocument]


class VersionShown(TypedDict):
    """A version of a service."""

    name: str
    version: int
    spec: Service


class CaAnswer(TypedDict):
    """The CAs that this server trusts, and any rotation in progress."""

    certificates: list[CaCertificate]
    rotation: RotationAnswer | None


class ClusterHealth(TypedDict):
    """The health of the cluster, and what needs attention."""

    verdict: Verdict
    alarms: list[str]
    findings: list[Finding]
    omitted: dict[str, int]
    alarm_counts: dict[str, int]
    nodes: dict[str, int]
    servers: list[Finding]
    servers_answering: int | None
    can_lose: int | None
    by_leader: bool
    is_leader_older: bool
    backups: NotRequired[BackupSummary]
    nodes_stalled: NotRequired[int]


class JobShown(TypedDict):
    """Full details of a job and one of its runs."""

    name: str
    revision: int
    version: int
    count: int
    gang: bool
    priority: int
    owner: NotRequired[str]
    resources: NotRequired[Amounts]
    temporary: bool
    removing: bool
    schedule: Schedule | None
    next_run_ms: int | None
    active_runs: int
    totals: RunTotals
    last_missed_ms: int | None
    last_success_ms: int | None
    last_result: (
        Literal["queued", "running", "cancelling", "succeeded", "failed", "cancelled"] | None
    )
    run: RunSummary | None
    verdict: NotRequired[Verdict]
    runs: list[RunSummary]
    failures: list[FailureView]
    avoided: NotRequired[list[AvoidedNode]]
    lanes: list[LaneView]
    strip: str
    task: TaskView | None
    reasons: list[ReasonCount]
    nodes: list[NodeReason]
    declared: NotRequired[DeclaredKeys]
    reopened: NotRequired[int]
    stored: NotRequired[dict[str, StoredOutput]]
    stored_checkpoints: NotRequired[dict[str, StoredOutput]]
    tasks: NotRequired[list[TaskRow]]
    title: NotRequired[str]
    spec: Job
    lane_count: int


class JobSummary(TypedDict):
    """A summary of a job."""

    name: str
    revision: int
    version: int
    count: int
    gang: bool
    priority: int
    owner: NotRequired[str]
    resources: NotRequired[Amounts]
    temporary: bool
    removing: bool
    schedule: Schedule | None
    next_run_ms: int | None
    active_runs: int
    totals: RunTotals
    last_missed_ms: int | None
    last_success_ms: int | None
    last_result: (
        Literal["queued", "running", "cancelling", "succeeded", "failed", "cancelled"] | None
    )
    run: RunSummary | None
    verdict: NotRequired[Verdict]
    declared: NotRequired[DeclaredKeys]
    reopened: NotRequired[int]
    tasks: NotRequired[list[TaskRow]]
    title: NotRequired[str]


class JobsListed(TypedDict):
    """A page of jobs, sorted by name unless `sort` says otherwise."""

    items: list[JobSummary]
    revision: int
    more: NotRequired[bool]
    total: NotRequired[int]
    next_offset: NotRequired[int | None]
    counts: NotRequired[dict[str, int]]
    stale: NotRequired[bool]


class LockView(TypedDict):
    """A lock that is held."""

    name: str
    holder: str
    owner: str
    ttl_ms: int
    fence: int
    since_ms: int
    holders: NotRequired[int]
    mode: NotRequired[LockModeShared | LockModeSemaphore | LockModeClaim]
    waiters: NotRequired[list[LockWaiter]]


class LocksPage(TypedDict):
    """All locks that are held."""

    revision: int
    consistency: NotRequired[Literal["stale"]]
    items: list[LockView]


class RunOutput(TypedDict):
    """A part of the output of a run's tasks, sorted by time."""

    items: list[Piece]
    errors: list[Missing]
    cursors: str
    replicas: NotRequired[list[Progress]]
    run: RunSummary | None
    revision: int
    more: bool
    batches: int


class ServiceShown(TypedDict):
    """Full details of a service."""

    name: str
    kind: Literal["service", "per_node", "job"]
    intent: Literal["run", "stop", "remove"]
    wanted: int
    ready: int
    serving: NotRequired[int]
    running: int
    pending: int
    moving: NotRequired[int]
    version: int
    phase: Literal["rolling", "done", "rolling_back", "rolled_back", "held"]
    paused: bool
    rollback_to: int | None
    revision: int
    message: str | None
    verdict: NotRequired[Verdict]
    abandoned_version: NotRequired[int | None]
    done_in_ms: NotRequired[int | None]
    versions: list[VersionView]
    replicas: list[ReplicaView]
    former: list[FormerReplica]
    waits: list[str]
    changes_waiting: int
    reasons: list[ReasonCount]
    nodes: list[NodeReason]
    rebalance_failure: NotRequired[str]
    repair_failure: NotRequired[str]
    repairing: NotRequired[int]
    waiting: NotRequired[WaitingView]
    written: NotRequired[list[WrittenView]]
    spec: Service
    superseded: SupersededShown | None

"""Options, events and reports of a worker's session.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict

from zlayer_native.model.generated.inventory import Inventory
from zlayer_native.model.generated.spec import Spec, StoredOutput


class LogsAnswer(TypedDict):
    """Output of a replica, without its data. As JSON."""

    id: int
    """Id of the request."""
    fence: int
    """Fence of the replica."""
    next: int
    """Position after the output."""
    skipped: int
    """Bytes before the first record that are not kept any more."""
    ended: bool
    """Whether the log is complete: no more output will follow."""
    error: str
    """Why there is no output; empty if there is."""
    error_code: NotRequired[str]
    """`unknown` if the worker knows of no such log, `deleted` if it had one; otherwise empty."""
    records: list[tuple[int, str, int]]
    """Time in Unix milliseconds, stream and length of each record."""
    tasks: NotRequired[list[int | None]]
    """For a job's lane: index of the task of each record."""


class MachineOptions(TypedDict):
    """Identifies a worker's machine, to tell the worker from a copy of it."""

    machine_id: str
    """Stays the same when the machine boots; may be empty."""
    boot_id: str
    """Changes each time that the machine boots."""
    data_folder: str
    """Differs between the identity's folder and a copy of it in the same boot."""


class UsageOptions(TypedDict):
    """The resource usage of a worker's machine."""

    cpu_millicores: int
    """CPU in use, in thousandths of a core."""
    memory_bytes: int
    """Memory in use."""
    disk_bytes: int
    """Space in use on the data folder's disk."""
    disk_free_bytes: int
    """Free space on that disk; 0 if it is not known."""


class SessionTiming(TypedDict):
    """Waits and time limits of a session, in milliseconds."""

    ack_timeout_ms: NotRequired[int]
    """A report without an answer for this long is repeated over another connection. Default 2 s."""
    dial_timeout_ms: NotRequired[int]
    """
    Longest time from the first packet of a dial to the answer to its hello. Less when the
    lease is about to end. Default 5 s.
    """
    backoff_base_ms: NotRequired[int]
    """
    Upper end of the wait after the first failed dial; doubles with each further one. Default
    250 ms.
    """
    backoff_max_ms: NotRequired[int]
    """Longest wait after failed dials. Default 15 s."""
    slow_retry_ms: NotRequired[int]
    """Longest wait after a refusal that is final; the shortest is half of it. Default 60 s."""
    tcp_user_timeout_ms: NotRequired[int]
    """Time after which the kernel gives up the connection of a silent server. Default 12 s."""


class DeferredDeletion(TypedDict):
    """A folder that a worker will delete once nothing is mounted in it."""

    folder: str
    """Path of the folder."""
    mount: str
    """Path of a mount point at or below the folder."""


class GuardDeath(TypedDict):
    """The latest death of a worker's guard."""

    count: int
    """Number of deaths since the daemon started, this one included."""
    pid: int
    """Process id of the guard."""
    replicas: int
    """Number of replicas that died with the guard."""


class LeftFiles(TypedDict):
    """
    A worker's report of the files that the tasks of one job replica (a lane) have left on the
    node, other than their stored outputs.
    """

    job: str
    """Name of the job."""
    fence: int
    """Fence (unique number) of the replica."""
    files: int
    """Number of files that remain on the node."""
    bytes: int
    """Total size of the files, in bytes."""
    task: int
    """Index of the task whose folder holds the files that `names` lists."""
    names: list[str]
    """The largest files in that folder; may be empty."""
    deleted: bool
    """Whether the worker has deleted some of the replica's files to free disk space."""


class NetworkReport(TypedDict):
    """The network map that a node has loaded, and the tunnels of that map that do not work."""

    newest_fence: int
    """The highest fence in the map. Fences rise, so the map has all older replicas too."""
    unconfirmed: list[int]
    """Peers that have not answered a ping lately, or since they got a new replica."""
    silent: list[int]
    """Peers that have not answered for so long that their tunnels count as dead."""


class DiskVolume(TypedDict):
    """A copy of a volume on a worker's disk."""

    service: str
    """Qualified name of the volume's service."""
    slot: int
    """The slot for which the copy was made."""
    name: str
    """Name of the volume in the declaration."""
    id: int
    """Id of the copy."""
    is_staged: NotRequired[bool]
    """The copy was received by a move or an import, and has not been put to use."""
    superseded_at: NotRequired[int | None]
    """
    Set if a move has marked this copy as superseded: the slot's `failed_moves` at that time.
    The mark is void once that count is higher.
    """


class WrittenFiles(TypedDict):
    """
    The files that one replica of a service has created or changed in its copy of the
    artifact.
    """

    service: str
    """Qualified name of the service."""
    slot: int
    """Slot of the replica."""
    fence: int
    """Fence of the replica."""
    files: int
    """Number of files."""
    names: list[str]
    """Paths of the largest files."""
    databases: list[str]
    """Paths of the SQLite databases."""
    folder: str
    """The folder on the node in which the files are set aside; empty while the replica has them."""


class Connected(TypedDict):
    """The session is open: the server answers."""

    type: Literal["connected"]
    server: str
    """`host:port` of the server."""


class Disconnected(TypedDict):
    """
    The server does not answer any more, or the connection is lost. The session keeps
    dialling.
    """

    type: Literal["disconnected"]
    why: str
    """Human-readable cause."""


class RefusedSession(TypedDict):
    """
    The cluster refuses this worker. The session retries slowly, unless another process took
    the session over.
    """

    type: Literal["refused"]
    why: str
    """Human-readable cause."""
    removed: bool
    """The node is gone from the cluster: only a new enrolment helps."""
    superseded: bool
    """Another process with the same identity took the session over. Nothing is dialled any more."""


class ServersTold(TypedDict):
    """The cluster has sent the addresses of its servers. Store them for the next start."""

    type: Literal["servers"]
    servers: list[str]
    """`host:port` of each."""


class LogsAsked(TypedDict):
    """The cluster asks for output of a replica; answered by [`super::WorkerSession::send_logs`]."""

    type: Literal["logs"]
    id: int
    """Id of the request, to be repeated in the response."""
    service: str
    """Name of the service."""
    slot: int
    """Number of the slot that the replica fills."""
    fence: int
    """Fence of the replica."""
    cursor: int
    """Position to begin at."""
    since_ms: int
    """Only output from this time on, Unix milliseconds."""
    task: NotRequired[int]
    """For a job's lane: only the output of the task with this index."""


class StreamAsked(TypedDict):
    """A caller asks for a stream; answered by [`super::WorkerSession::open_stream`]."""

    type: Literal["stream"]
    server: int
    """Id of the server at which the caller waits."""
    id: int
    """Id under which the caller waits."""


class RenewalAsked(TypedDict):
    """The cluster changes its CA, and asks for another certificate."""

    type: Literal["renewal"]
    within_ms: int
    """Renew the certificate at a random time within this many milliseconds."""


class Assignments(TypedDict):
    """The desired state has changed."""

    type: Literal["assignments"]
    revision: int
    """Revision that the event brings this worker to."""


SessionPhase: TypeAlias = Literal[
    "connecting", "connected", "leaving", "refused", "removed", "stopped"
]
"""What the session is doing."""


class StopDelay(TypedDict):
    """The time between a replica's removal from the endpoints and its stop signal."""

    fence: int
    delay_ms: int


ReportedState: TypeAlias = Literal[
    "fetching", "installing", "starting", "healthy", "unhealthy", "stopping", "ended"
]
"""Lifecycle state of a replica."""


class Usage(TypedDict):
    """Resource usage of attempts."""

    cpu_ms: int
    """Sum of their CPU time, in milliseconds."""
    peak_bytes: int
    """Peak resident memory of the largest process, in bytes."""
    slowest_ms: int
    """Run time of the slowest attempt, in milliseconds."""
    slowest_task: int
    """Index of that attempt's task."""


class DeviceGrant(TypedDict):
    """A device, or a share of one."""

    kind: str
    """Kind, such as `gpu`."""
    id: str
    """Id of the device on its node."""
    thousandths: int
    """Thousandths of the device; 1,000 is the whole."""


class ProjectAccount(TypedDict):
    """The account that the cluster has assigned to a replica's project."""

    uid: int
    """The uid and gid of the replicas that have no `user`."""
    trusted: bool
    """Whether a worker that can't switch accounts may run the replica under its own."""


class AssignedVolume(TypedDict):
    """The identity of the volume data that a replica may start on."""

    id: int
    """Id of the copy; 0 for whichever the worker has under its name."""
    made: bool
    """If false, the worker creates the volume, and delays the replica's start."""
    failed_moves: int
    """A "superseded" mark on the copy is void if its number is lower than this."""


StopCause: TypeAlias = Literal[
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
"""Why the cluster stops a replica."""


class ReplicaCausePortTaken(TypedDict):
    """Another process listens on this port."""

    port_taken: int


PlainReplicaCause: TypeAlias = Literal[
    "version",
    "node",
    "unsupported",
    "outputs_wait",
    "needs_gone",
    "checkpoint_gone",
    "no_program",
    "network",
    "probe",
]


Preparation: TypeAlias = Literal["under_way", "ready", "failed"]
"""How far a worker has fetched and installed a version."""


class TaskEndExit(TypedDict):
    """The task exited with this non-zero code."""

    exit: int


class TaskEndSignal(TypedDict):
    """The task was killed by the signal with this number."""

    signal: int


class TaskEndNotStarted(TypedDict):
    """The task's program could not be started, for this reason."""

    not_started: str


class TaskEndNoOutput(TypedDict):
    """The task exited with 0, but its outputs could not be stored, for this reason."""

    no_output: str


PlainTaskEnd: TypeAlias = Literal[
    "succeeded", "timed_out", "out_of_memory", "interrupted", "returned", "cancelled"
]


class TaskRange(TypedDict):
    """Consecutive tasks in a lane: task `first + i` has the sequence number `seq + i`."""

    seq: int
    """
    Sequence number of the first task. A lane never reuses a number, so reporting an outcome
    is idempotent.
    """
    first: int
    """Index of the first task."""
    count: int
    """Number of tasks."""
    attempt: int
    """Number of the attempt, from 1."""
    restarts: NotRequired[int]
    """Number of times that each task was restarted without using a retry; absent if never."""


class GangMember(TypedDict):
    """The position of a task in a gang."""

    rank: int
    """Position among all members; the task's index."""
    node_rank: int
    """Position of the member's node among the gang's nodes."""
    node_count: int
    """Number of nodes that the gang runs on."""
    local_rank: int
    """Position among the members on the same node."""
    local_count: int
    """Number of members on the same node."""
    master_addr: str
    """IP address of the node of rank 0."""
    master_port: int
    """Port that rank 0 was granted."""


class SessionOptions(TypedDict):
    """Options of a [`super::WorkerSession`]."""

    cluster_id: str
    """Trust domain of every certificate, and part of the server name."""
    servers: list[str]
    """
    `host:port` of each server; `https://` or `http://` before it is accepted, and TLS is used
    in each case.
    """
    learned: NotRequired[list[str]]
    """
    Servers from a [`super::SessionEvent::Servers`] of an earlier session, dialled in addition
    to `servers`. Invalid addresses are skipped.
    """
    node_id: int
    """This worker's id, as in its certificate."""
    certificate_pem: str
    """Worker certificate chain, leaf first."""
    key_pem: str
    """Its private key."""
    ca_pem: str
    """Certificates that the servers' certificates must be signed by; two during a rotation."""
    incarnation: int
    """Random, made at process start; distinguishes a restarted worker from a reconnected one."""
    version: str
    """Version of zlayer-native on this worker."""
    inventory: NotRequired[Inventory | None]
    """The resources that this worker offers to replicas; none if it runs no replicas."""
    machine: NotRequired[MachineOptions | None]
    """Where this worker runs; without it, its session takes over from any other."""
    usage: NotRequired[UsageOptions | None]
    """The resource usage for the first report, which may be sent before `start` returns."""
    timing: NotRequired[SessionTiming]
    """Waits and time limits."""


SessionEvent: TypeAlias = (
    Connected
    | Disconnected
    | RefusedSession
    | ServersTold
    | LogsAsked
    | StreamAsked
    | RenewalAsked
    | Assignments
)
"""Something that happened in a session."""


class SessionState(TypedDict):
    """The document of [`WorkerSession::state_json`]."""

    state: SessionPhase
    server: str | None
    ttl_ms: int
    next_beat_in_ms: int | None
    lease_remaining_ms: int | None
    beats: int
    acks: int
    reconnects: int
    unanswered: int
    lapses: int
    draining: bool
    revision: int
    events_dropped: int
    last_error: str | None


class CausedStop(TypedDict):
    """Why a replica is stopped."""

    fence: int
    cause: StopCause


ReplicaCause: TypeAlias = ReplicaCausePortTaken | PlainReplicaCause
"""What is to blame for a replica that does not run, as its worker sees it."""


class Successor(TypedDict):
    """
    A version that a worker fetches and installs while the replica that it replaces still
    runs.
    """

    version: int
    """Number of the version."""
    state: Preparation
    """How far the worker is."""


TaskEnd: TypeAlias = (
    TaskEndExit | TaskEndSignal | TaskEndNotStarted | TaskEndNoOutput | PlainTaskEnd
)
"""How an attempt of a task ended."""


class Lane(TypedDict):
    """The queue of tasks that one replica of a job runs, one after another."""

    run: int
    """Number of the run."""
    tasks: list[TaskRange]
    """Tasks without a recorded outcome, in the order in which they run."""
    next_seq: int
    """Sequence number of the next task that is assigned to the lane."""
    recall_below: int
    """
    Tasks with a sequence number below this are recalled: the worker returns them to the run
    unless they have started.
    """
    gang: GangMember | None
    """The lane's position in its gang, if the job is a gang."""
    kill: NotRequired[bool]
    """Whether the lane's task is killed immediately, even if it is already stopping."""


class ReplicaStatus(TypedDict):
    """One replica, as its worker sees it."""

    fence: int
    """Fence of the replica."""
    state: ReportedState
    """Lifecycle state of the replica."""
    restarts: NotRequired[int]
    """Number of restarts."""
    detail: NotRequired[str]
    """Human-readable detail, such as `exit code 1`."""
    cause: NotRequired[ReplicaCause | None]
    """
    What is to blame for the trouble that `detail` describes; absent if the worker does not
    say.
    """
    successor: NotRequired[Successor | None]
    """The version that the worker prepares to replace it; `detail` says more."""


class TaskOutcome(TypedDict):
    """
    The outcome of tasks that ran in one lane (one replica of a job) and ended in the same
    way. Their sequence numbers and their indexes are both consecutive.
    """

    fence: int
    """Fence (unique number) of the replica that had the tasks."""
    seq: int
    """Sequence number of the first task in that replica's queue."""
    first: int
    """Index of the first task."""
    count: int
    """Number of tasks."""
    end: TaskEnd
    """How the tasks ended."""
    busy_ms: NotRequired[int]
    """Sum of their run times, milliseconds."""
    checkpoint: NotRequired[StoredOutput | None]
    """
    The checkpoint that a single task has left, stored like its outputs. This field needs
    [`super::RESUME_LEVEL`].
    """
    output: NotRequired[StoredOutput | None]
    """The outputs of a single task; they are on a majority of the servers."""
    usage: NotRequired[Usage | None]
    """Resource usage of the tasks. This field and the next need [`super::HISTORY_LEVEL`]."""


class NewReplica(TypedDict):
    fence: int
    service: str
    """Name of the service."""
    version: int
    slot: int
    ports: list[int]
    """In the order of the declaration."""
    devices: list[DeviceGrant]
    spec: Spec
    """The declaration, as in docs/reference/services.md."""
    address: NotRequired[str]
    """
    IP address of this node; absent if none is advertised, and the servers are too old to tell
    it.
    """
    gang_devices: NotRequired[list[DeviceGrant]]
    """
    For a gang's member: the devices of the other members on this node, in order of their
    ranks.
    """
    lane: NotRequired[Lane]
    """Present if the replica belongs to a job."""
    project_account: NotRequired[ProjectAccount]
    """Absent below feature level 10."""
    volumes: NotRequired[dict[str, AssignedVolume]]
    """The identities of its named volumes, by name; absent while they have none."""


class AssignedLane(TypedDict):
    """The tasks of a job's replica."""

    fence: int
    lane: Lane


class NodeReport(TypedDict):
    """Everything that a worker runs for services. As JSON."""

    revision: NotRequired[int]
    """Revision of the assignments that the worker has carried out."""
    replicas: NotRequired[list[ReplicaStatus]]
    """
    The worker's replicas. A replica that was assigned at `revision` or earlier and is not
    listed has ended.
    """
    draining: NotRequired[bool]
    """The worker wants to stop: what it runs is moved to others."""
    daemon_silent: NotRequired[bool]
    """Its daemon's event loop does not run, so the rest may be out of date. The session sets it."""
    deferred_deletions: NotRequired[list[DeferredDeletion]]
    """Folders that it keeps because they contain mounts, the oldest first."""
    guard_death: NotRequired[GuardDeath | None]
    """The latest death of its guard, if that is recent."""
    guard_silent: NotRequired[bool]
    """Its guard does not answer, so `replicas` may be out of date."""
    left: NotRequired[list[LeftFiles]]
    """The files that the tasks of lanes have left on the node."""
    network: NotRequired[NetworkReport | None]
    """The state of its private networks; absent while it follows no network map."""
    outcomes: NotRequired[list[TaskOutcome]]
    """What became of tasks that are still assigned to its lanes."""
    restarting: NotRequired[bool]
    """The worker's process is about to restart, and leaves its replicas running."""
    volumes: NotRequired[list[DiskVolume]]
    """The copies of named volumes on its disk."""
    written: NotRequired[list[WrittenFiles]]
    """
    The files that replicas of services have written into their own folders, the most
    important first. Servers read it from feature level 10 on.
    """


class Plan(TypedDict):
    """The next actions of a worker, for the session's owner. All stops precede any start."""

    revision: int
    """Revision of the assignments that the plan is for."""
    stop: list[int]
    """Fences of replicas to stop."""
    start: list[NewReplica]
    """Replicas to start, in order of their fences."""
    assigned: list[int]
    """Fences of all assigned replicas. Any other replica that has ended can be forgotten."""
    address: NotRequired[str]
    """The present IP address of this node, if it is known."""
    lanes: NotRequired[list[AssignedLane]]
    """The tasks of all assigned replicas of jobs."""
    stop_causes: NotRequired[list[CausedStop]]
    """Why the replicas are stopped, where the cluster gives a cause."""
    stop_delays: NotRequired[list[StopDelay]]
    """
    Running replicas that have to be out of the endpoints for some time before their stop
    signal.
    """
    successors: NotRequired[list[NewReplica]]
    """
    Versions to prepare, each with the fence and the slot of the running replica that it will
    replace.
    """
    uses_networks: NotRequired[bool]
    """Whether the node has or may get a replica that is in a private network, or is an ingress."""

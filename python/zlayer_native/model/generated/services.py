"""Requests about services, and their answers.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict

from zlayer_native.model.generated.session import StopCause
from zlayer_native.model.generated.spec import ServiceKind, Spec, VersionNote


class ServicesQuery(TypedDict):
    """A page of services, by name."""

    after: str
    """Only services with names after this."""
    limit: int
    """Maximum number of services; 0 means 1,000."""
    project: NotRequired[str | None]
    """Name of the project; none for `default`, `*` for all."""


class ServiceQuery(TypedDict):
    """One service."""

    name: str
    """Name of the service."""
    why: bool
    """List the reason why each node accepts no further replica."""


class LogsQuery(TypedDict):
    """A part of a replica's output."""

    node_id: int
    """Id of the node that the replica runs on."""
    service: str
    """Name of the service."""
    slot: int
    """Number of the slot that the replica fills."""
    fence: int
    """Fence of the replica."""
    cursor: int
    """Position to start at: 0, or `next` of an earlier response."""
    since_ms: int
    """Only output from this time on, Unix milliseconds."""
    task: NotRequired[int | None]
    """For a job's lane: only the output of the task with this index."""


class TablePosition(TypedDict):
    """A reader's position in a table. All fields are 0 for a new reader."""

    table: int
    """Random id of the table."""
    change: int
    """Number of the newest change that was read."""
    begin: int
    """The newest change when the reader started. Earlier removals are skipped."""


PlainVerb: TypeAlias = Literal["restart", "stop", "start", "pause", "resume", "remove"]


class Submission(TypedDict):
    """The apply that a request belongs to."""

    id: int
    """A random number that all requests of one apply share."""
    age_ms: int
    """Milliseconds from the start of the apply until this request was sent."""


class ReasonCount(TypedDict):
    """
    Why a replica is not placed on a group of nodes. The counts in a list add up to the number
    of nodes, and the group with the node that comes closest is first.
    """

    reason: str
    nodes: int
    text: str
    """The reason with concrete figures for the closest of these nodes, `node_id`."""
    node_id: int
    node_name: NotRequired[str]


class RevivedRun(TypedDict):
    """A run that a retry has queued again."""

    job: str
    """Name of its job, which is in the same project."""
    run: int


Intent: TypeAlias = Literal["run", "stop", "remove"]
"""Whether a service should run."""


Phase: TypeAlias = Literal["rolling", "done", "rolling_back", "rolled_back", "held"]
"""The phase of a service's rollout."""


class VersionView(TypedDict):
    """A retained version of a service."""

    version: int
    at_ms: int
    by: str
    proven: NotRequired[bool]
    """Whether it is known to have been rolled out in full."""
    note: NotRequired[VersionNote]


class FormerReplica(TypedDict):
    """A replica that has ended; its node keeps its output for a while."""

    name: str
    """Service and slot, such as `web.3`."""
    slot: int
    fence: int
    version: int
    node_id: int
    node_name: str
    """Empty for a node that was removed."""
    stop_cause: NotRequired[StopCause]
    """Why the replica was stopped or abandoned; absent if that happened below feature level 7."""


class NodeReason(TypedDict):
    """Why a replica is not placed on a node."""

    node_id: int
    node_name: str
    reason: str
    text: str


class WaitingView(TypedDict):
    """A version that is not rolled out until its needs are met."""

    version: int
    failed: bool
    """Whether a need has failed."""
    text: str
    """What the version is waiting for, or which need has failed."""
    awaited: NotRequired[dict[str, int]]
    """
    By name, the run of each needed job that has not succeeded, and the version of each needed
    service (0 for any).
    """


class WrittenView(TypedDict):
    """The files that a replica has created or changed in its own folder, which no volume has."""

    slot: int
    fence: int
    node_id: int
    node_name: str
    files: int
    """Number of files."""
    names: list[str]
    """Paths of the largest files."""
    databases: list[str]
    """Paths of the SQLite databases."""
    folder: str
    """The folder on the node in which the files are set aside; empty while the replica has them."""


class Superseded(TypedDict):
    """A service declaration that was made during a network partition and lost the conflict."""

    leader: int
    """Id of that partition's leader."""
    at_ms: int
    """Time at which the partition healed."""
    wanted: int | None
    """Replicas that were wanted; none if the service had been removed."""
    spec: Spec | None
    """Declaration of the service; none if it had been removed."""


class LogLine(TypedDict):
    """A chunk of output, as it was read."""

    at_ms: int
    stream: str
    text: str
    data: NotRequired[str]
    """The bytes as they were written, in base64; only if `text` has a replacement character."""
    head: NotRequired[list[int]]
    """
    The last bytes of a character that started in the previous chunk; each is a replacement
    character in `text`.
    """
    tail: NotRequired[list[int]]
    """
    The first bytes of a character that continues in the next chunk; together they are the
    last character of `text`.
    """
    task: NotRequired[int]
    """For a job's lane: index of the task that wrote the chunk."""


class VerbApplyFields(TypedDict):
    spec: Spec
    """The declaration."""
    replicas: NotRequired[int | None]
    """Desired number of replicas; none keeps the current number, or means 1 for a new service."""


class VerbScaleFields(TypedDict):
    replicas: int
    """Desired number of replicas."""


class VerbScaleByFields(TypedDict):
    by: int
    """The difference."""


class VerbRollBackFields(TypedDict):
    to: NotRequired[int | None]
    """The version; none for the one before."""


class VerbRebalanceFields(TypedDict):
    max_moves: int
    """Maximum number of replicas to move."""


HealthState: TypeAlias = Literal[
    "down", "failed", "degraded", "unknown", "updating", "ok", "stopped"
]
"""The health of a service, job, run, node, server or cluster. Worst first."""


ReplicaState: TypeAlias = Literal[
    "fetching", "installing", "starting", "healthy", "unhealthy", "failed", "stopping", "unknown"
]
"""The state of a replica; `unknown` on a node without a lease."""


Trial: TypeAlias = Literal["pending", "passed", "failed"]
"""Whether a replica has shown that it works on its node."""


PlainJobVerb: TypeAlias = Literal["trigger", "remove"]


AdviceVerb: TypeAlias = Literal[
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
"""What a piece of advice suggests. Later releases may add to these."""


class JobVerbCancelFields(TypedDict):
    run: NotRequired[int | None]
    """Number of the run; none for all that have not ended."""


class JobVerbRetryFields(TypedDict):
    run: NotRequired[int | None]
    """Number of the run; none for the newest."""


class JobVerbFetchedFields(TypedDict):
    run: NotRequired[int | None]
    """Number of the run; none for the newest."""


class JobVerbKillFields(TypedDict):
    run: NotRequired[int | None]
    """Number of the run; none for all."""


class JobVerbCancelTasksFields(TypedDict):
    tasks: list[list[int]]
    """Ranges, each with its first and last index."""
    now: NotRequired[bool]
    """Kill them without waiting for their stop timeout."""
    run: NotRequired[int | None]
    """Number of the run; none for the newest."""


class JobVerbRequeueFields(TypedDict):
    run: NotRequired[int | None]
    """Number of the run; none for the newest."""
    tasks: NotRequired[list[list[int]] | None]
    """Ranges, each with its first and last index; none for all tasks."""


class ServiceItem(TypedDict):
    """A service, without its replicas."""

    version: int
    """Target version."""
    wanted: int
    """Desired number of replicas."""
    ready: int
    """Number of slots with a healthy replica."""
    phase: Phase
    """Phase of its rollout, such as `rolling`."""


class ReplicaItem(TypedDict):
    """The state of a service's replica, as in every response and watch."""

    slot: int
    version: int
    """Version of the service that it runs."""
    node_id: int
    node_name: str
    state: ReplicaState
    """Such as `healthy`."""
    restarts: int
    """Number of restarts on its node."""
    detail: str
    """Human-readable detail from its worker."""
    ports: dict[str, int]
    """Number of each port, by name."""
    address: NotRequired[str]
    """IP address of its node, or its own in a private network; empty if it is not known."""
    is_endpoint: NotRequired[bool]
    """Whether requests may be sent to it."""
    stop_cause: NotRequired[StopCause]
    """Why the cluster is stopping it; absent if it is not."""


class ServiceChanged(TypedDict):
    """The result of a change, or of a dry run."""

    name: str
    revision: int
    """Revision of the service."""
    version: int
    wanted: int
    is_new: bool
    start: int
    """
    Number of replicas to start; `stop` counts those to stop, and `pending` those that cannot
    be placed.
    """
    stop: int
    move: int
    """Number of replicas that are replaced by replicas on other nodes."""
    pending: int
    reasons: list[ReasonCount]
    notes: list[str]
    """Human-readable notes."""
    cancelled: NotRequired[list[int]]
    """
    For a job, the runs that the change cancelled. A new version cancels those that had not
    started.
    """
    partial: NotRequired[list[int]]
    """
    In mode `static`, ids of the nodes that have not received the change yet; they receive it
    when they reconnect.
    """
    revived: NotRequired[list[RevivedRun]]
    """
    For a retry, the runs of other jobs that were cancelled for this one and are queued again;
    only the first 1,000.
    """
    run: NotRequired[int]
    """For a job, the run that the change created or affected."""
    up_to_date: NotRequired[bool]
    """
    In a dry run of a declaration: the declaration is already in effect, no version is
    waiting, no update is held, and the last run has not failed or been cancelled.
    """


class LogsPart(TypedDict):
    """A part of a replica's output."""

    fence: int
    next: int
    skipped: int
    ended: bool
    error: str
    records: list[LogLine]
    error_code: NotRequired[str]
    """The kind of error, if the worker names it: `unknown` or `deleted`."""


class VerbApply(TypedDict):
    """Create the service, or roll out a changed declaration."""

    apply: VerbApplyFields


class VerbScale(TypedDict):
    """Change the number of replicas."""

    scale: VerbScaleFields


class VerbScaleBy(TypedDict):
    """Change the number of replicas by a difference."""

    scale_by: VerbScaleByFields


class VerbRollBack(TypedDict):
    """Return to an earlier version."""

    roll_back: VerbRollBackFields


class VerbRebalance(TypedDict):
    """Move replicas to other nodes where that spreads the service more evenly."""

    rebalance: VerbRebalanceFields


class ReplicaView(TypedDict):
    """A replica."""

    name: str
    """Service and slot, such as `web.3`."""
    fence: int
    slot: int
    version: int
    """Version of the service that it runs."""
    node_id: int
    node_name: str
    state: ReplicaState
    """Such as `healthy`."""
    restarts: int
    """Number of restarts on its node."""
    detail: str
    """Human-readable detail from its worker."""
    ports: dict[str, int]
    """Number of each port, by name."""
    address: NotRequired[str]
    """IP address of its node, or its own in a private network; empty if it is not known."""
    is_endpoint: NotRequired[bool]
    """Whether requests may be sent to it."""
    since_ms_ago: int | None
    trial: NotRequired[Trial]
    """Whether the replica has shown that it works on its node."""
    stop_cause: NotRequired[StopCause]
    """Why the cluster is stopping it; absent if it is not."""


class ReplicaOnNode(TypedDict):
    """A replica that is assigned to a node."""

    service: str
    fence: int
    slot: int
    version: int
    state: ReplicaState
    restarts: int
    detail: str
    run: NotRequired[int]
    """For a replica of a job, the number of its run."""
    task: NotRequired[int]
    """Index of the task that it runs; absent for a service, and between two tasks."""
    title: NotRequired[str]
    """For a replica of a job, the job's Slurm name or the beginning of its command."""


class Advice(TypedDict):
    """
    A command that may help. Do not run it automatically: some commands, such as
    `volume_discard`, lose data.
    """

    verb: AdviceVerb
    """What to do."""
    subject: str
    """Project-local name of the command's target; empty if the verb takes none."""
    argument: str
    """A further value that the verb takes, such as the number of a run; may be empty."""
    project: str | None
    """The project that the command acts in; null if it concerns the cluster."""
    needs_admin: bool
    """Whether the command requires a token that is not limited to a project."""
    command: str
    """The command line. Words in upper case are for the reader to fill in."""


class JobVerbCancel(TypedDict):
    """Stop the tasks of a run, and start no more."""

    cancel: JobVerbCancelFields


class JobVerbRetry(TypedDict):
    """Reopen a run for the tasks that did not succeed."""

    retry: JobVerbRetryFields


class JobVerbFetched(TypedDict):
    """Record that all outputs of a finished run were downloaded."""

    fetched: JobVerbFetchedFields


class JobVerbKill(TypedDict):
    """Cancel a run, and kill its tasks without waiting for their stop timeout."""

    kill: JobVerbKillFields


class JobVerbCancelTasks(TypedDict):
    """Cancel some tasks of a run; the others continue."""

    cancel_tasks: JobVerbCancelTasksFields


class JobVerbRequeue(TypedDict):
    """Stop running tasks, and start them again without using a retry."""

    requeue: JobVerbRequeueFields


class ItemOfServiceService(TypedDict):
    service: ServiceItem


class ItemOfServiceReplica(TypedDict):
    replica: ReplicaItem


class ReplicasOnNode(TypedDict):
    """The replicas of services and jobs on a node, by name and slot."""

    items: list[ReplicaOnNode]


class Verdict(TypedDict):
    """A health with its reason."""

    health: HealthState
    """The health, in one word."""
    reason: str
    """Human-readable reason; may be empty if the health is `ok`."""
    alarm: bool
    """
    Whether it counts against the cluster's health, and so makes `zlayerd status --check`
    fail.
    """
    advice: NotRequired[list[Advice]]
    """The commands that the reason suggests; left out if there are none."""


JobVerb: TypeAlias = (
    JobVerbCancel
    | JobVerbRetry
    | JobVerbFetched
    | JobVerbKill
    | JobVerbCancelTasks
    | JobVerbRequeue
    | PlainJobVerb
)
"""
An operation that a user requests on a job. JSON form: `{"cancel": {"run": 3}}`, or
`"trigger"`.
"""


ItemOfService: TypeAlias = ItemOfServiceService | ItemOfServiceReplica
"""A service, or one of its replicas."""


class ServiceDetails(TypedDict):
    """The details of a service, without its specs."""

    name: str
    kind: ServiceKind
    intent: Intent
    wanted: int
    ready: int
    """
    Slots with a replica that was healthy at its last report. Tables and metrics show
    `serving`.
    """
    serving: NotRequired[int]
    """
    Replicas that the verdict counts as ready: unlike `ready`, none that keeps restarting or
    whose worker is out of contact.
    """
    running: int
    pending: int
    moving: NotRequired[int]
    """Replicas that a rebalance has yet to replace."""
    version: int
    phase: Phase
    paused: bool
    rollback_to: int | None
    """
    Version that a rollback would restore; null if there is none, or if the last rollout was a
    rollback.
    """
    revision: int
    message: str | None
    """
    The first thing that the service is waiting for, with its deadline, and the latest error
    of a failed update.
    """
    verdict: NotRequired[Verdict]
    """Health of the service."""
    abandoned_version: NotRequired[int | None]
    """Version that the last update was rolled back from; null if there is none."""
    done_in_ms: NotRequired[int | None]
    """
    Milliseconds until the rollout of `version` is done if nothing else happens: 0 if it is
    done, and null if it waits for something other than a timer. A stopped service is done
    when no replica is left.
    """
    versions: list[VersionView]
    replicas: list[ReplicaView]
    former: list[FormerReplica]
    """The most recently ended replica of each slot, newest last."""
    waits: list[str]
    """Everything that the service is waiting for, with deadlines."""
    changes_waiting: int
    """Number of changes queued behind another change."""
    reasons: list[ReasonCount]
    nodes: list[NodeReason]
    """The reason for each node; empty unless requested with `why`."""
    rebalance_failure: NotRequired[str]
    """The moves of a rebalance that have ended on their old nodes, until the next change."""
    repair_failure: NotRequired[str]
    """Why a replica does not start with a new address or secret. The cluster keeps trying."""
    repairing: NotRequired[int]
    """
    Slots that have yet to be proven with a new address or secret. Absent below feature level
    10, where those are rolled out as a version.
    """
    waiting: NotRequired[WaitingView]
    """The version that waits for its needs, if one does."""
    written: NotRequired[list[WrittenView]]
    """The files that replicas have written outside volumes, for up to 100 replicas."""


class ServiceView(TypedDict):
    """Full details of a service."""

    name: str
    kind: ServiceKind
    intent: Intent
    wanted: int
    ready: int
    """
    Slots with a replica that was healthy at its last report. Tables and metrics show
    `serving`.
    """
    serving: NotRequired[int]
    """
    Replicas that the verdict counts as ready: unlike `ready`, none that keeps restarting or
    whose worker is out of contact.
    """
    running: int
    pending: int
    moving: NotRequired[int]
    """Replicas that a rebalance has yet to replace."""
    version: int
    phase: Phase
    paused: bool
    rollback_to: int | None
    """
    Version that a rollback would restore; null if there is none, or if the last rollout was a
    rollback.
    """
    revision: int
    message: str | None
    """
    The first thing that the service is waiting for, with its deadline, and the latest error
    of a failed update.
    """
    verdict: NotRequired[Verdict]
    """Health of the service."""
    abandoned_version: NotRequired[int | None]
    """Version that the last update was rolled back from; null if there is none."""
    done_in_ms: NotRequired[int | None]
    """
    Milliseconds until the rollout of `version` is done if nothing else happens: 0 if it is
    done, and null if it waits for something other than a timer. A stopped service is done
    when no replica is left.
    """
    versions: list[VersionView]
    replicas: list[ReplicaView]
    former: list[FormerReplica]
    """The most recently ended replica of each slot, newest last."""
    waits: list[str]
    """Everything that the service is waiting for, with deadlines."""
    changes_waiting: int
    """Number of changes queued behind another change."""
    reasons: list[ReasonCount]
    nodes: list[NodeReason]
    """The reason for each node; empty unless requested with `why`."""
    spec: Spec
    superseded: Superseded | None
    """
    The declaration that lost a conflict after a network partition, until the service is
    changed again; otherwise null.
    """
    rebalance_failure: NotRequired[str]
    """The moves of a rebalance that have ended on their old nodes, until the next change."""
    repair_failure: NotRequired[str]
    """Why a replica does not start with a new address or secret. The cluster keeps trying."""
    repairing: NotRequired[int]
    """
    Slots that have yet to be proven with a new address or secret. Absent below feature level
    10, where those are rolled out as a version.
    """
    waiting: NotRequired[WaitingView]
    """The version that waits for its needs, if one does."""
    written: NotRequired[list[WrittenView]]
    """The files that replicas have written outside volumes, for up to 100 replicas."""


class VerbJob(TypedDict):
    """Change the runs of a job, or remove it. A job takes no other verb but `apply`."""

    job: JobVerb


class ServiceSummary(TypedDict):
    """A summary of a service."""

    name: str
    kind: ServiceKind
    intent: Intent
    wanted: int
    ready: int
    """
    Slots with a replica that was healthy at its last report. Tables and metrics show
    `serving`.
    """
    serving: NotRequired[int]
    """
    Replicas that the verdict counts as ready: unlike `ready`, none that keeps restarting or
    whose worker is out of contact.
    """
    running: int
    pending: int
    moving: NotRequired[int]
    """Replicas that a rebalance has yet to replace."""
    version: int
    phase: Phase
    paused: bool
    rollback_to: int | None
    """
    Version that a rollback would restore; null if there is none, or if the last rollout was a
    rollback.
    """
    revision: int
    message: str | None
    """
    The first thing that the service is waiting for, with its deadline, and the latest error
    of a failed update.
    """
    verdict: NotRequired[Verdict]
    """Health of the service."""
    abandoned_version: NotRequired[int | None]
    """Version that the last update was rolled back from; null if there is none."""
    done_in_ms: NotRequired[int | None]
    """
    Milliseconds until the rollout of `version` is done if nothing else happens: 0 if it is
    done, and null if it waits for something other than a timer. A stopped service is done
    when no replica is left.
    """
    repair_failure: NotRequired[str]
    """Why a replica does not start with a new address or secret. The cluster keeps trying."""
    repairing: NotRequired[int]
    """
    Slots that have yet to be proven with a new address or secret. Absent below feature level
    10, where those are rolled out as a version.
    """
    waiting: NotRequired[WaitingView]
    """The version that waits for its needs, if one does."""


class ItemChange(TypedDict):
    """The latest change of an item."""

    service: str
    fence: int
    """Fence of the replica; 0: the service itself."""
    item: ItemOfService | None
    """The item as it is now; none if it was removed."""


Verb: TypeAlias = (
    VerbApply | VerbScale | VerbScaleBy | VerbRollBack | VerbRebalance | VerbJob | PlainVerb
)
"""
An operation that a user requests on a service. JSON form: `{"scale": {"replicas": 3}}`,
or `"restart"`.
"""


class Change(TypedDict):
    """A request to change a service."""

    name: str
    """Name of the service."""
    verb: Verb
    """The requested operation."""
    actor: NotRequired[str]
    """Name of the caller, for the event; may be empty."""
    dry_run: NotRequired[bool]
    """Change nothing, and say what would be changed."""
    if_revision: NotRequired[int | None]
    """Change it only if it has this revision; 0: only if there is no such service."""
    force: NotRequired[bool]
    """Also cancel the runs of other owners."""
    is_admin: NotRequired[bool]
    """
    The actor has the scope `admin`, and so may start work that runs as the account of another
    token.
    """
    submission: NotRequired[Submission | None]
    """The apply that the request belongs to."""
    user: NotRequired[str | None]
    """The account of the actor's token, if it has one of its own."""


class ServicesPage(TypedDict):
    """A page of services, sorted by name."""

    items: list[ServiceSummary]
    revision: int


class ServicesNews(TypedDict):
    """A part of a watch of services."""

    changes: list[ItemChange]
    reset: bool
    """Discard the previous state: all services follow from here on."""
    more: bool
    """The next part continues this one."""
    stale: NotRequired[bool]
    """The server could not catch up with the leader in time, so this is its last known state."""


class ServicesPart(TypedDict):
    """A page of a table's changes."""

    changes: list[ItemChange]
    position: TablePosition
    """The position for the next request."""
    reset: bool
    """Discard the previous state: all items follow from here on."""
    more: bool
    """More changes are ready to be read."""
    stale: NotRequired[bool]
    """The server could not catch up with the leader in time, so this is its last known state."""

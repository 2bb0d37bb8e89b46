"""Requests about jobs, and their answers.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict

from zlayer_native.model.generated.services import NodeReason, ReasonCount, ReplicaState, Verdict
from zlayer_native.model.generated.session import StopCause, TaskEnd, Usage
from zlayer_native.model.generated.spec import Schedule, Spec, StoredOutput, VersionNote


class JobsQuery(TypedDict):
    """A page of jobs, by name."""

    after: NotRequired[str]
    """Only jobs with names after this."""
    limit: NotRequired[int]
    """Maximum number of jobs, up to 1,000; 0 means 200."""
    active: NotRequired[bool]
    """Only jobs with a run that has not ended."""
    ended_since_ms: NotRequired[int | None]
    """Only jobs with a run that had not ended before this Unix time, in milliseconds."""
    env_prefix: NotRequired[str | None]
    """List the variables with this prefix in `declared`."""
    names: NotRequired[list[str]]
    """Only jobs with these names; empty for all."""
    project: NotRequired[str | None]
    """Name of the project; none for `default`, `*` for all."""
    tasks: NotRequired[bool]
    """Add `tasks` and `declared` to each job."""


class JobQuery(TypedDict):
    """
    A request for the state of one job and one of its runs. The request is answered at once,
    or can wait until the job has changed.
    """

    name: str
    """Name of the job."""
    run: NotRequired[int | None]
    """Number of the run; none for the newest."""
    task: NotRequired[int | None]
    """Index of a task to describe. Only the lanes that may have run it are listed then."""
    why: NotRequired[bool]
    """List the reason why each node accepts no further lane."""
    after_revision: NotRequired[int]
    """Wait until the job's revision differs from this."""
    wait_ms: NotRequired[int]
    """Maximum wait in milliseconds, up to 10,000."""
    outputs: NotRequired[bool]
    """List the run's stored outputs."""


class Amounts(TypedDict):
    """Amounts of CPU, memory and devices."""

    cpu_millicores: int
    """Thousandths of a core."""
    memory_bytes: int
    """Bytes of memory."""
    devices: dict[str, int]
    """Thousandths of a device, by kind."""


class RunTotals(TypedDict):
    """Run counts since the job was created."""

    succeeded: int
    """Runs that succeeded."""
    failed: int
    """Runs that failed."""
    cancelled: int
    """Runs that were cancelled."""
    missed: int
    """Scheduled runs that were missed because no server could start them."""
    skipped: int
    """Scheduled runs that were skipped because an earlier run had not ended."""


RunState: TypeAlias = Literal["queued", "running", "cancelling", "succeeded", "failed", "cancelled"]
"""State of a run."""


class AvoidedNode(TypedDict):
    """
    A node that gets no more tasks of a run. Failures on it were not counted against the
    retries.
    """

    node_id: int
    node_name: str
    """Empty for a node that was removed."""
    text: str
    """Why the node is avoided."""


class LaneView(TypedDict):
    """A replica of a job, which runs tasks one after another and keeps their output."""

    slot: int
    fence: int
    node_id: int
    node_name: str
    """Empty for a node that was removed."""
    state: ReplicaState | None
    """Null once the lane has ended."""
    detail: str
    task: int | None
    """Index of the task that the lane is running."""
    attempt: int | None
    restarts: NotRequired[int]
    """How often the task was interrupted or requeued; absent if never."""
    stop_cause: NotRequired[StopCause]
    """
    Why the lane was stopped or abandoned; absent if it ran out of tasks, and below feature
    level 7.
    """


class DeclaredKeys(TypedDict):
    """Some keys of the version that a job's newest run has."""

    timeout_ms: int | None
    parallel: int
    workdir: str | None
    user: str | None
    select: str
    env: dict[str, str]
    """The variables whose names begin with `env_prefix`; none without that."""


class LeftView(TypedDict):
    """The files that the tasks of a run have left on their nodes."""

    files: int
    """Number of files that still exist."""
    bytes: int
    """Their size, in bytes."""
    nodes: list[str]
    """Names of the nodes that have them; only the first 100."""
    task: int
    """Index of a task whose folder has the files of `names`."""
    names: list[str]
    """Up to three of the files, the largest first."""
    deleted: bool
    """Whether a node has deleted some of the files to make room."""


class FailureExample(TypedDict):
    """The first attempt that failed in this way and was not retried."""

    task: int
    attempt: int
    node_id: int
    node_name: str
    """Empty for a node that was removed."""


TaskState: TypeAlias = Literal["pending", "running", "succeeded", "failed"]
"""The state of a task."""


TaskRowState: TypeAlias = Literal["pending", "running", "succeeded", "failed", "cancelled"]
"""The state of the tasks in a row. Tasks that a run will never start are `cancelled`."""


class RunSummary(TypedDict):
    """A summary of a run. `succeeded`, `failed`, `running` and `pending` add up to `count`."""

    run: int
    version: int
    state: RunState
    resources: NotRequired[Amounts]
    """What each of its tasks reserves."""
    by: str
    """Who started the run; empty for a scheduled run."""
    scheduled_ms: int | None
    """The time for which the run was scheduled."""
    created_ms: int
    started_ms: int | None
    ended_ms: int | None
    count: int
    succeeded: int
    failed: int
    """Tasks that failed and have no retries left, or were cancelled one by one."""
    running: int
    pending: int
    """Tasks that are waiting; in a run that has ended, the tasks that never finished."""
    retried: int
    """Failed attempts that were retried."""
    left_ms: int | None
    """Estimated time until the run ends."""
    message: str | None
    """What the run is waiting for, or why it ended early."""
    verdict: NotRequired[Verdict]
    """Health of the run."""
    notes: NotRequired[list[str]]
    """How its tasks deviate from the declaration, such as a limit that is not enforced."""
    busy_ms: NotRequired[int]
    """Sum of the run times of the attempts that have ended, in milliseconds."""
    usage: NotRequired[Usage | None]
    """What those attempts used; null if no worker has reported it."""
    outputs: NotRequired[int]
    """Number of tasks whose outputs are stored."""
    awaited: NotRequired[dict[str, int]]
    """
    While it waits for its needs, or after one has failed: by name, the run of each needed job
    that has not ended as needed, and the version of each needed service (0 for any).
    """
    checkpoints: NotRequired[int]
    """Number of tasks that have a stored checkpoint; absent if none has."""
    earlier_ms: NotRequired[int]
    """Milliseconds for which a retried run ran before its last retry."""
    expected_start_ms: NotRequired[int]
    """
    When its next task is expected to start, from the time limits of the running tasks. Absent
    unless capacity is reserved for it and those limits are known.
    """
    first_created_ms: NotRequired[int]
    """When a retried run was created; `created_ms` and `started_ms` are those of the retry."""
    kept_until_ms: NotRequired[int]
    """When an ended run of a temporary job is deleted, with its logs, outputs and files."""
    left: NotRequired[LeftView]
    """
    The files that its tasks have left on their nodes, other than those outputs; absent if
    there are none.
    """
    note: NotRequired[VersionNote]
    """The note of that version."""
    restarted: NotRequired[int]
    """How often tasks were interrupted or requeued; absent if never."""


class FailureView(TypedDict):
    """Tasks that failed in the same way."""

    end: TaskEnd
    text: str
    """Human-readable form of `end`, such as `exit code 1`."""
    count: int
    tasks: list[list[int]]
    """The failed tasks as ranges, each with its first and last index; only the first 100 ranges."""
    example: FailureExample


class TaskView(TypedDict):
    """One task."""

    index: int
    state: TaskState
    attempt: int | None
    """Null for a task that succeeded."""
    text: str | None
    """How the task failed."""
    restarts: NotRequired[int]
    """How often the task was interrupted or requeued; absent if never."""


class TaskRow(TypedDict):
    """
    Consecutive tasks with the same state. Ended tasks have a node and timestamps only in runs
    of up to 1,001 tasks.
    """

    first: int
    last: int
    state: TaskRowState
    detail: NotRequired[str]
    """For a running task: what its replica is doing, or why it has not started."""
    end: NotRequired[TaskEnd]
    """How they failed."""
    ended_ms: NotRequired[int]
    lane_state: NotRequired[ReplicaState]
    """For a running task: the state of its replica, as in `lanes`."""
    node_name: NotRequired[str]
    restarts: NotRequired[int]
    """How often the task was interrupted or requeued; absent if never."""
    started_ms: NotRequired[int]
    stopping: NotRequired[bool]
    """The task is running, and was told to stop."""


class JobDetails(TypedDict):
    """The details of a job and one of its runs, without the spec."""

    name: str
    revision: int
    """Increases with each change to the job, its runs or its tasks."""
    version: int
    count: int
    """Number of tasks in each new run."""
    gang: bool
    priority: int
    owner: NotRequired[str]
    """Name of the token that started `run`, or else that applied the job."""
    resources: NotRequired[Amounts]
    """What each task of a new run reserves."""
    temporary: bool
    """Whether the job is removed automatically some time after its last run."""
    removing: bool
    """Whether the job is being removed; removal completes once its tasks have stopped."""
    schedule: Schedule | None
    next_run_ms: int | None
    active_runs: int
    """Runs that have not ended."""
    totals: RunTotals
    last_missed_ms: int | None
    """When a scheduled run was last missed or skipped."""
    last_success_ms: int | None
    last_result: RunState | None
    """State of the newest run that has ended."""
    run: RunSummary | None
    """The requested run, or else the newest; null before the first run."""
    verdict: NotRequired[Verdict]
    """Health of the job."""
    runs: list[RunSummary]
    """The retained runs, newest first."""
    failures: list[FailureView]
    """
    Failed tasks of the run by cause, the most frequent first. Of a gang, only the task that
    failed first.
    """
    avoided: NotRequired[list[AvoidedNode]]
    """Nodes that the run avoids, or avoided until it ended; only the first 100."""
    lanes: list[LaneView]
    """Lanes of the run, sorted by fence: all running lanes, and those that ended most recently."""
    strip: str
    """
    The run's tasks as at most 500 letters, one per `ceil(count / 500)` tasks: `F` if any
    failed, else `R` if any is running, else `P` if any is pending, else `S`.
    """
    task: TaskView | None
    """The requested task."""
    reasons: list[ReasonCount]
    """Why no more lanes can be placed."""
    nodes: list[NodeReason]
    """The reason for each node; empty unless requested with `why`."""
    declared: NotRequired[DeclaredKeys]
    """Some keys of its declaration; only in a listing with `tasks`."""
    reopened: NotRequired[int]
    """Number of the failed and cancelled runs in `totals` that were retried; absent if none."""
    stored: NotRequired[dict[str, StoredOutput]]
    """The stored outputs of the run, by the index of their task; only if they were asked for."""
    stored_checkpoints: NotRequired[dict[str, StoredOutput]]
    """Its stored checkpoints, in the same form; only if the outputs were asked for."""
    tasks: NotRequired[list[TaskRow]]
    """All tasks of `run`, by index; only in a listing with `tasks`."""
    title: NotRequired[str]
    """The Slurm name of a batch script, or else the first 80 characters of the command."""


class JobView(TypedDict):
    """Full details of a job and one of its runs."""

    name: str
    revision: int
    """Increases with each change to the job, its runs or its tasks."""
    version: int
    count: int
    """Number of tasks in each new run."""
    gang: bool
    priority: int
    owner: NotRequired[str]
    """Name of the token that started `run`, or else that applied the job."""
    resources: NotRequired[Amounts]
    """What each task of a new run reserves."""
    temporary: bool
    """Whether the job is removed automatically some time after its last run."""
    removing: bool
    """Whether the job is being removed; removal completes once its tasks have stopped."""
    schedule: Schedule | None
    next_run_ms: int | None
    active_runs: int
    """Runs that have not ended."""
    totals: RunTotals
    last_missed_ms: int | None
    """When a scheduled run was last missed or skipped."""
    last_success_ms: int | None
    last_result: RunState | None
    """State of the newest run that has ended."""
    run: RunSummary | None
    """The requested run, or else the newest; null before the first run."""
    verdict: NotRequired[Verdict]
    """Health of the job."""
    runs: list[RunSummary]
    """The retained runs, newest first."""
    failures: list[FailureView]
    """
    Failed tasks of the run by cause, the most frequent first. Of a gang, only the task that
    failed first.
    """
    avoided: NotRequired[list[AvoidedNode]]
    """Nodes that the run avoids, or avoided until it ended; only the first 100."""
    lanes: list[LaneView]
    """Lanes of the run, sorted by fence: all running lanes, and those that ended most recently."""
    strip: str
    """
    The run's tasks as at most 500 letters, one per `ceil(count / 500)` tasks: `F` if any
    failed, else `R` if any is running, else `P` if any is pending, else `S`.
    """
    task: TaskView | None
    """The requested task."""
    reasons: list[ReasonCount]
    """Why no more lanes can be placed."""
    nodes: list[NodeReason]
    """The reason for each node; empty unless requested with `why`."""
    spec: Spec
    declared: NotRequired[DeclaredKeys]
    """Some keys of its declaration; only in a listing with `tasks`."""
    reopened: NotRequired[int]
    """Number of the failed and cancelled runs in `totals` that were retried; absent if none."""
    stored: NotRequired[dict[str, StoredOutput]]
    """The stored outputs of the run, by the index of their task; only if they were asked for."""
    stored_checkpoints: NotRequired[dict[str, StoredOutput]]
    """Its stored checkpoints, in the same form; only if the outputs were asked for."""
    tasks: NotRequired[list[TaskRow]]
    """All tasks of `run`, by index; only in a listing with `tasks`."""
    title: NotRequired[str]
    """The Slurm name of a batch script, or else the first 80 characters of the command."""


class JobSummary(TypedDict):
    """A summary of a job."""

    name: str
    revision: int
    """Increases with each change to the job, its runs or its tasks."""
    version: int
    count: int
    """Number of tasks in each new run."""
    gang: bool
    priority: int
    owner: NotRequired[str]
    """Name of the token that started `run`, or else that applied the job."""
    resources: NotRequired[Amounts]
    """What each task of a new run reserves."""
    temporary: bool
    """Whether the job is removed automatically some time after its last run."""
    removing: bool
    """Whether the job is being removed; removal completes once its tasks have stopped."""
    schedule: Schedule | None
    next_run_ms: int | None
    active_runs: int
    """Runs that have not ended."""
    totals: RunTotals
    last_missed_ms: int | None
    """When a scheduled run was last missed or skipped."""
    last_success_ms: int | None
    last_result: RunState | None
    """State of the newest run that has ended."""
    run: RunSummary | None
    """The requested run, or else the newest; null before the first run."""
    verdict: NotRequired[Verdict]
    """Health of the job."""
    declared: NotRequired[DeclaredKeys]
    """Some keys of its declaration; only in a listing with `tasks`."""
    reopened: NotRequired[int]
    """Number of the failed and cancelled runs in `totals` that were retried; absent if none."""
    tasks: NotRequired[list[TaskRow]]
    """All tasks of `run`, by index; only in a listing with `tasks`."""
    title: NotRequired[str]
    """The Slurm name of a batch script, or else the first 80 characters of the command."""


class JobsPage(TypedDict):
    """A page of jobs, sorted by name."""

    items: list[JobSummary]
    revision: int
    more: NotRequired[bool]
    """
    The page ends before its limit because of its size, and more jobs follow. This only
    happens with `tasks`.
    """

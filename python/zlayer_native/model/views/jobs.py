"""Jobs and their runs as a cluster returns them: plain and frozen."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from zlayer_native._public import public
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.queue import amounts
from zlayer_native.model.jobs.runs import exit_code
from zlayer_native.model.jobs.spec import job_declaration_of
from zlayer_native.model.views.health import NOT_JUDGED, Verdict
from zlayer_native.model.views.replica import EndedReplica, known_fields
from zlayer_native.model.views.services import PlacementReason, reasons_of


@public
@dataclass(frozen=True)
class JobChange:
    """What a change of a job did, or would do in a dry run.

    Attributes:
        name: name of the job.
        run: number of the run that the change created or affected; None if there is none.
        version: newest version of the job.
        revision: revision of the job; what `if_revision` compares with.
        is_new: whether the change created the job.
        reasons: why the run's tasks can't be placed on nodes.
        notes: human-readable remarks, such as that a gang can never fit.
        partial: ids of the nodes that do not have the change yet; only in static mode.
        cancelled: numbers of the runs that it cancelled; a new version cancels queued ones.
        revived: for a retry, the runs that were cancelled because of this one and are now queued
            again, each as its job's name and its number.
    """

    name: str
    run: int | None
    version: int
    revision: int
    is_new: bool
    reasons: tuple[PlacementReason, ...]
    notes: tuple[str, ...]
    partial: tuple[int, ...]
    cancelled: tuple[int, ...] = ()
    revived: tuple[tuple[str, int], ...] = ()

    @classmethod
    def of(cls, answer: Mapping[str, Any]) -> JobChange:
        """Create an instance from the response to a change."""
        lists = {key: tuple(answer.get(key, ())) for key in ("notes", "partial", "cancelled")}
        lists["revived"] = tuple((item["job"], item["run"]) for item in answer.get("revived", ()))
        return cls(
            **known_fields(cls, {**answer, **lists, "reasons": reasons_of(answer["reasons"])})
        )


@public
@dataclass(frozen=True)
class JobRun:
    """One run of a job. Times are Unix milliseconds.

    Attributes:
        run: its number, from 1.
        version: version of the job that it runs.
        state: `queued`, `running`, `cancelling`, `succeeded`, `failed` or `cancelled`.
        by: who started it.
        scheduled_ms: the time that it was scheduled for; None if it was started manually.
        created_ms: when it was created, or last retried.
        started_ms: when its first task was handed out.
        ended_ms: when it ended; None until then.
        count: number of its tasks: the sum of the next four.
        succeeded: tasks that succeeded.
        failed: tasks that failed and have no attempt left, or were cancelled one by one.
        running: tasks that are running.
        pending: tasks that are waiting; in a run that has ended, those that never finished.
        retried: failed attempts that were tried again.
        left_ms: estimate of the milliseconds until it ends.
        message: why the run is waiting, or ended early.
        verdict: its health.
        notes: ways in which its tasks differ from the declaration, such as a limit that is not
            enforced.
        busy_ms: sum of the run times of the attempts that have ended.
        cpu_ms: sum of their CPU time; None if no worker has reported it.
        peak_bytes: peak resident memory of their largest process; None likewise.
        left_files: number of files that its tasks have left on their nodes, besides their outputs.
        checkpoints: number of its tasks that have a stored checkpoint.
        kept_until_ms: when it is deleted; None unless it has ended and its job is temporary.
        restarted: how often its tasks were interrupted or requeued.
    """

    run: int
    version: int
    state: str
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
    verdict: Verdict = field(default=NOT_JUDGED, compare=False, kw_only=True)
    notes: tuple[str, ...] = field(default=(), compare=False, kw_only=True)
    busy_ms: int = field(default=0, compare=False, kw_only=True)
    cpu_ms: int | None = field(default=None, compare=False, kw_only=True)
    peak_bytes: int | None = field(default=None, compare=False, kw_only=True)
    left_files: int = field(default=0, compare=False, kw_only=True)
    checkpoints: int = field(default=0, compare=False, kw_only=True)
    kept_until_ms: int | None = field(default=None, compare=False, kw_only=True)
    restarted: int = field(default=0, compare=False, kw_only=True)

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> JobRun:
        """Create an instance from the core's view of a run."""
        given = {**view, "verdict": Verdict.of(view), "notes": tuple(view.get("notes", ()))}
        unknown = {"busy_ms": 0, "cpu_ms": None, "peak_bytes": None, "kept_until_ms": None}
        given["checkpoints"] = view.get("checkpoints") or 0
        given["restarted"] = view.get("restarted", 0)
        given["left_files"] = (view.get("left") or {}).get("files", 0)
        return cls(**known_fields(cls, {**unknown, **given, **(view.get("usage") or {})}))


@public
@dataclass(frozen=True)
class TaskFailure:
    """The tasks of a run that failed for the same cause.

    For a gang, only the task that failed first is included.

    Attributes:
        text: the cause, such as `exit code 1`.
        exit_code: as in a shell: 128 + N for signal N, 124 for a timeout, 127 for a program
            that could not be started.
        count: number of tasks.
        tasks: their indices, as up to 100 ranges.
    """

    text: str
    exit_code: int
    count: int
    tasks: tuple[range, ...]

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> TaskFailure:
        """Create an instance from the core's view of a cause."""
        tasks = tuple(range(first, last + 1) for first, last in view["tasks"])
        return cls(view["text"], exit_code(view["end"]), view["count"], tasks)


@public
@dataclass(frozen=True)
class JobSummary:
    """A job at a glance. Times are Unix milliseconds.

    Attributes:
        name: name of the job.
        version: its newest version.
        revision: its revision; it also rises as tasks end.
        run: its newest run, or the one that was asked for; None if it has had none.
        active_runs: number of its unfinished runs.
        last_result: state of the run that ended last.
        next_run_ms: when its schedule starts the next run.
        last_success_ms: when a run last succeeded.
        last_missed_ms: when a scheduled run was last missed.
        verdict: its health.
        owner: name of the token that started `run`, or else that applied the job.
        resources: what each task reserves: `cpu` in cores, `memory` in bytes, devices by kind.
    """

    name: str
    version: int
    revision: int
    run: JobRun | None
    active_runs: int
    last_result: str | None
    next_run_ms: int | None
    last_success_ms: int | None
    last_missed_ms: int | None
    verdict: Verdict = field(default=NOT_JUDGED, compare=False, kw_only=True)
    owner: str = field(default="", compare=False, kw_only=True)
    resources: Mapping[str, float] = field(default_factory=dict, compare=False, kw_only=True)

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> JobSummary:
        """Create an instance from the core's summary of a job."""
        return cls(**known_fields(cls, _with_run(view)))


@public
@dataclass(frozen=True)
class JobView(JobSummary):
    """A job with its declaration and its runs.

    Attributes:
        job: the declaration, including defaults; can be passed to `apply`.
        runs: the runs that are kept, newest first.
        failures: the failed tasks of `run` by cause, the most frequent first.
        reasons: why the tasks of `run` can't be placed on nodes.
        avoided: the nodes that get no more tasks of `run`, by id, each with the reason.
        ended: replicas that had tasks of `run`, and have ended; only some of a large run.
    """

    job: Job = field(hash=False)
    runs: tuple[JobRun, ...]
    failures: tuple[TaskFailure, ...]
    reasons: tuple[PlacementReason, ...]
    avoided: Mapping[int, str] = field(default_factory=dict, hash=False)
    ended: tuple[EndedReplica, ...] = field(default=(), compare=False, kw_only=True)

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> JobView:
        """Create an instance from the core's view of a job."""
        spec = view["spec"]  # In the file's form, unless it comes straight from a core.
        given = {
            **_with_run(view),
            "job": Job(**(job_declaration_of(view["name"], spec) if "run" in spec else spec)),
            "runs": tuple(map(JobRun.of, view["runs"])),
            "failures": tuple(map(TaskFailure.of, view["failures"])),
            "reasons": reasons_of(view["reasons"]),
            "ended": tuple(EndedReplica.of(lane) for lane in view["lanes"] if not lane["state"]),
            "avoided": {item["node_id"]: item["text"] for item in view.get("avoided", ())},
        }
        return cls(**known_fields(cls, given))


def _with_run(view: Mapping[str, Any]) -> dict[str, Any]:
    return {
        **view,
        "run": view["run"] and JobRun.of(view["run"]),
        "verdict": Verdict.of(view),
        "owner": view.get("owner", ""),
        "resources": amounts(view["resources"]) if "resources" in view else {},
    }

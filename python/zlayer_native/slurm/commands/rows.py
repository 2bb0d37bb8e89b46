"""Converts a job from the API to Slurm's rows: one for the job, or one for each array task."""

import bisect
import contextlib
import posixpath
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import cast

from zlayer_native.client.following.read_backend import run_of
from zlayer_native.errors import ConfigError
from zlayer_native.model.jobs.runs import exit_code
from zlayer_native.slurm import values
from zlayer_native.slurm.arguments import Given
from zlayer_native.slurm.commands import notation
from zlayer_native.slurm.commands.states import UNFINISHED, reason_of, state_of
from zlayer_native.slurm.facts import Fact, read_facts
from zlayer_native.slurm.launcher.files import file_name
from zlayer_native.slurm.launcher.options import BY_NAME
lazy from zlayer_native.client.generated.documents import (
    JobSummary,
    LaneView,
    TaskEndSignal,
    TaskRow,
)

#: Shown for a job or a node that is in no partition.
NO_PARTITION = "none"
#: The `SLURM_JOB_ID` of an array task is the job's number, followed by the task's index padded to
#: this many digits.
INDEX_DIGITS = 7
#: Precedence of states, for a row that represents tasks in different states.
_PRECEDENCE = ("running", "pending", "failed", "cancelled", "succeeded")


def read_indices(text: str) -> values.Array:
    """Read indices as `--array` takes them."""
    return values.array(Given(BY_NAME["array"], text, ""))


class Job:
    """A numbered job with its newest run.

    Attributes:
        facts: what `sbatch` has noted of it. A job of 0.3.0 has none.
        indices: Slurm's index of each task; empty unless it is known to be an array.
        parallel: the limit after the `%` of `--array`, or 0.
        stopped_lanes: its replicas that the cluster has stopped, oldest first, if they were read.
    """

    def __init__(self, view: JobSummary, now_ms: int) -> None:
        self.view, self.now_ms = view, now_ms
        self.run = run_of(view)
        self.facts = read_facts(view["declared"]["env"])
        self.number: str = view["name"]
        self.name: str = self.run.get("note", {}).get("message") or self.number
        self.owner: str = view.get("owner", "")
        self.user: str = self.facts.get("user") or view["declared"]["user"] or self.owner
        self.partition: str = self.facts.get("partition") or NO_PARTITION
        self.workdir: str = view["declared"]["workdir"] or ""
        timeout_ms = view["declared"]["timeout_ms"]
        self.limit_secs: int | None = timeout_ms // 1000 if timeout_ms else None
        self.node_count: int = self.run["count"] if view["gang"] else 1
        resources = self.run["resources"]
        self.cpus: int = -(-resources["cpu_millicores"] // 1000) * self.node_count
        self.node_memory: int = resources["memory_bytes"]
        self.node_gpus: int = -(-resources["devices"].get("gpu", 0) // 1000)
        self.indices: Sequence[int] = ()
        self.parallel = 0
        self.stopped_lanes: Sequence[LaneView] = ()
        if "array" in self.facts:
            with contextlib.suppress(ConfigError):  # A job file can set the variable to anything.
                if (array := read_indices(self.facts["array"])).size == self.run["count"]:
                    self.indices = array.indices() if array.ranges[1:] else array.ranges[0]
                    self.parallel = array.parallel

    @property
    def task_count(self) -> str:
        """Slurm's number of tasks, which `srun` starts."""
        return self.facts.get("ntasks") or str(self.node_count)

    @property
    def resources(self) -> str:
        """What it reserves, as `cpu=4,mem=8G,node=1,gres/gpu=1`."""
        amounts = {
            "cpu": self.cpus,
            "mem": self.node_memory and notation.size(self.node_memory * self.node_count),
            "node": self.node_count,
            "gres/gpu": self.node_gpus * self.node_count,
        }
        return ",".join(f"{name}={amount}" for name, amount in amounts.items() if amount)

    def tasks_of(self, indices: Collection[int]) -> list[int]:
        """Return the numbers of the tasks that have these indices."""
        places = ((bisect.bisect_left(self.indices, index), index) for index in sorted(indices))
        return [task for task, index in places if index in self.indices[task : task + 1]]

    def rows(self, states: Collection[str], only: Sequence[int] | None = None) -> Iterator[Row]:
        """Yield the rows in these states. `only` limits an array to these ascending task numbers.

        The tasks of an array that wait share a row, and so do those that were cancelled waiting.
        """
        if not self.indices:
            if only is None and (whole := self._whole()).state in states:
                yield whole
            return
        unstarted: dict[str, list[int]] = {}
        for span in self.view["tasks"]:
            if (state := self._state_of(span)) not in states:
                continue
            first, stop = span["first"], span["last"] + 1
            tasks: Sequence[int] = range(first, stop)
            if only is not None:
                tasks = only[bisect.bisect_left(only, first) : bisect.bisect_left(only, stop)]
            if state in ("PENDING", "CANCELLED") and not span.keys() & {"started_ms", "restarts"}:
                unstarted.setdefault(state, []).extend(tasks)
            else:
                yield from (Row(self, state, (task,), span, _nodes([span])) for task in tasks)
        for state, tasks in unstarted.items():
            if tasks:
                is_range = only is None or len(tasks) > 1
                yield Row(self, state, tasks, None, (), is_range=is_range)

    def _whole(self) -> Row:
        spans = self.view["tasks"]
        span = min(spans, key=lambda item: (_PRECEDENCE.index(item["state"]), "end" not in item))
        return Row(self, self._state_of(span), (), span, _nodes(spans))

    def _state_of(self, span: TaskRow) -> str:
        """A task does not record what interrupted it, so the last stop on its node decides."""
        if span.get("end") == "interrupted":
            node = span.get("node_name")
            lanes = [lane for lane in self.stopped_lanes if node in (None, lane["node_name"])]
            if lanes and lanes[-1]["stop_cause"] == "preempted":
                return "PREEMPTED"
        return state_of(span)


def _nodes(spans: Sequence[TaskRow]) -> list[str]:
    names = (span.get("node_name") for span in spans if span["state"] != "pending")
    return [*dict.fromkeys(filter(None, names))]


@dataclass(slots=True)
class Row:
    """A line of `squeue` or `sacct`.

    Attributes:
        tasks: the numbers of its tasks in an array; otherwise empty.
        span: the API's range of tasks that it is from; None for tasks that have not started.
        is_range: its id lists indices in brackets.
        is_step: it is the step `batch` of `sacct`.
    """

    job: Job
    state: str
    tasks: Sequence[int]
    span: "(TaskRow | None)"
    nodes: Sequence[str]
    is_range: bool = False
    is_step: bool = False

    def split(self) -> list[Row]:
        """Return a row for each of its tasks."""
        if not self.is_range:
            return [self]
        return [replace(self, tasks=(task,), is_range=False) for task in self.tasks]

    @property
    def order(self) -> tuple[int, int]:
        """The key that sorts by id."""
        return int(self.job.number), self.tasks[0] if self.tasks else 0

    @property
    def index(self) -> str:
        """`3`, or `4-9%2`; empty outside an array."""
        listed = ",".join(notation.ranges(self.job.indices[task] for task in self.tasks))
        return f"{listed}%{self.job.parallel}" if self.is_range and self.job.parallel else listed

    @property
    def id(self) -> str:
        """`41`, `41_3` or `41_[4-9%2]`."""
        if self.is_range:
            return f"{self.job.number}_[{self.index}]"
        return f"{self.job.number}_{self.index}" if self.tasks else self.job.number

    @property
    def raw_id(self) -> str:
        """Its `SLURM_JOB_ID`."""
        is_task = self.tasks and not self.is_range
        return self.job.number + (self.index.zfill(INDEX_DIGITS) if is_task else "")

    @property
    def hostlist(self) -> str:
        """Its nodes in the order of their ranks, as `gpu[1-2]`."""
        return notation.hostlist(self.nodes)

    @property
    def started_ms(self) -> int | None:
        """The start time. Ended tasks of a large array have only the run's times."""
        if self.state in ("PENDING", "CONFIGURING") or not self.span:
            return None
        return self.span.get("started_ms") or self.job.run["started_ms"]

    @property
    def expected_start_ms(self) -> int | None:
        """When it started, or is expected to. In an array, only the next task has a forecast."""
        expected_ms = self.job.run.get("expected_start_ms")
        if self.state != "PENDING" or not expected_ms:
            return self.started_ms
        waiting = (span["first"] for span in self.job.view["tasks"] if span["state"] == "pending")
        return expected_ms if not self.tasks or self.tasks[0] == next(waiting) else None

    @property
    def ended_ms(self) -> int | None:
        """When it ended; None if it has not, or if that is unknown."""
        ended = (self.span.get("ended_ms") if self.span else None) or self.job.run["ended_ms"]
        return None if self.state in UNFINISHED else ended

    @property
    def expected_end_ms(self) -> int | None:
        """When it ended, or when it reaches its time limit."""
        if self.state in UNFINISHED and self.expected_start_ms and self.job.limit_secs:
            return self.expected_start_ms + self.job.limit_secs * 1000
        return self.ended_ms

    @property
    def elapsed_secs(self) -> int:
        """Seconds for which it has run."""
        end = self.ended_ms or self.job.now_ms
        return max(0, end // 1000 - (self.started_ms or end) // 1000)

    @property
    def pending_secs(self) -> int:
        """Seconds from the submission until the start, or until the job was cancelled."""
        until_ms = self.started_ms or self.ended_ms or self.job.now_ms
        return max(0, until_ms // 1000 - self.job.run["created_ms"] // 1000)

    @property
    def eligible_ms(self) -> int | None:
        """Since when the job could start. The time at which a dependency was met is unknown."""
        has_dependency = "dependency" in self.job.facts or self.reason == "Dependency"
        return None if has_dependency else self.job.run["created_ms"]

    @property
    def dependencies(self) -> str:
        """The dependencies that the job still waits for, as `afterok:41(unfulfilled)`."""
        if self.reason != "Dependency":
            return ""
        awaited = self.job.run.get("awaited", {}).keys()
        unmet = []
        for condition in self.job.facts.get("dependency", "").split(","):
            kind, *ids = condition.split(":")
            unmet += [kind] if kind == "singleton" else []
            for job_id in ids:
                if awaited & {job_id.partition("_")[0], job_id[:-INDEX_DIGITS]}:
                    unmet.append(f"{kind}:{job_id}")
        return ",".join(f"{condition}(unfulfilled)" for condition in unmet or awaited)

    @property
    def left_secs(self) -> int | None:
        """What is left of its time limit; None if it has none."""
        return self.job.limit_secs and max(0, self.job.limit_secs - self.elapsed_secs)

    @property
    def restarts(self) -> int:
        """How often it was requeued."""
        return self.span.get("restarts", 0) if self.span else 0

    @property
    def exit(self) -> str:
        """The exit status as `CODE:SIGNAL`. As in Slurm, a timeout or cancellation is `0:0`."""
        if self.state != "FAILED":
            return "0:125" if self.state == "OUT_OF_MEMORY" else "0:0"
        end = self.span.get("end", "failed") if self.span else "failed"
        if not isinstance(end, str) and "signal" in end:
            return f"0:{cast('TaskEndSignal', end)['signal']}"
        return f"{exit_code(end)}:0"

    @property
    def reason(self) -> str:
        """Why it waits or has failed: Slurm's word, or the cluster's text if there is a fault."""
        run = self.job.run
        if self.state != "PENDING":
            return reason_of(self.span, self.state) if self.span else "None"
        if run.get("awaited") or "in the serial group" in (run["message"] or ""):
            return "Dependency"
        if 0 < self.job.parallel <= run["running"]:
            return "JobArrayTaskLimit"
        verdict = run.get("verdict")
        if verdict and verdict["health"] in ("down", "degraded") and not run["failed"]:
            return ": ".join(filter(None, (verdict["reason"], run["message"])))
        return "AssociationResourceLimit" if "quota" in (run["message"] or "") else "Resources"

    def file(self, stream: Fact) -> str:
        """Return the path of `input`, `output` or `error`; unknown `%` fields stay as they are."""
        job = self.job
        default = "/dev/null" if stream == "input" else job.facts.get("output")
        if not (pattern := job.facts.get(stream) or default):
            return ""
        variables = {
            "SLURM_JOB_ID": "%j" if self.is_range else self.raw_id,
            "SLURM_JOB_NAME": job.name,
            "SLURM_JOB_USER": job.view["declared"]["user"] or job.user,
            "SLURMD_NODENAME": self.nodes[0] if self.nodes else "%N",
            "SLURM_NODEID": "0",
            "SLURM_PROCID": "0",
        }
        if self.tasks:
            index = "%a" if self.is_range else self.index
            variables |= {"SLURM_ARRAY_JOB_ID": job.number, "SLURM_ARRAY_TASK_ID": index}
        return posixpath.join(job.workdir, file_name(pattern, variables))

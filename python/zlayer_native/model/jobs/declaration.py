"""A job as users declare it."""

import os
import re
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Literal, Self, Unpack

from pydantic import BeforeValidator, Field, field_validator, model_validator

from zlayer_native._public import public
from zlayer_native.model.jobs import task_ranges
from zlayer_native.model.reporting.field_errors import field_error, field_errors
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.validation.fields import Name, Switch, choice, whole
from zlayer_native.model.workload.artifact import SHA256
from zlayer_native.model.workload.blocks import Block, Place, default
from zlayer_native.model.workload.defaults import limits_of
from zlayer_native.model.workload.fields import Duration, Line, PositiveDuration, Text, decimal
from zlayer_native.model.workload.inputs import check_inputs
from zlayer_native.model.workload.workload import Errors, Workload, as_list
lazy from zlayer_native.model.workload.keywords import JobKeywords

COUNT_MAX, _PARALLEL_MAX = limits_of("count")[1], limits_of("parallel")[1]

_TASK_VARIABLES = (
    "JOB_NAME",
    "JOB_RUN",
    "TASK_ATTEMPT",
    "TASK_COUNT",
    "TASK_INDEX",
    "TASK_RESTARTS",
)
_GANG_VARIABLES = (
    *("RANK", "WORLD_SIZE", "NODE_RANK", "NNODES", "LOCAL_RANK", "LOCAL_WORLD_SIZE"),
    *("MASTER_ADDR", "MASTER_PORT", "PORT_MASTER"),
)


def _parse_inputs(value: object) -> object:
    match os.fspath(value) if isinstance(value, os.PathLike) else value:
        case None:
            return None
        case str(path) if path and path.isprintable():
            return str(path)
        case {"sha256": str(sha256), "size": size, **more} if SHA256.fullmatch(sha256) and not more:
            if re.fullmatch("[0-9]{1,9}", str(size)):
                return {"sha256": str(sha256), "size": int(size)}
        case [*items] if all(isinstance(item, str | int | float | os.PathLike) for item in items):
            lines = tuple(map(str, items))
            if not all(line.strip() and not re.search("[\n\0]", line) for line in lines):
                raise field_error("an input is blank or has several lines", "one line each")
            try:
                check_inputs(lines, "the list")
            except ValueError as error:
                raise field_error(str(error), "one input for each task") from None
            return lines
    raise field_error(f"got {shown(value)}", "a file with one line for each task, or a list")


def _tasks(value: object) -> str:
    items = value if isinstance(value, list | tuple | range) else [value]
    text = ",".join(map(str, items)).replace(", ", ",")
    if not re.fullmatch(task_ranges.PATTERN, text):
        raise field_error(f"got {shown(value)}", task_ranges.EXPECTED)
    return text


class JobSchedule(Block):
    """A job's schedule. A string is shorthand for `cron`; the servers validate it and the zone.

    Attributes:
        cron: five fields as in a crontab, six fields of which the first is the seconds, or a name
            such as `@daily`.
        zone: IANA time zone, such as `Europe/Berlin`.
        overlap: if the previous run has not ended: `skip` the new one, `queue` it, `replace` the
            old one, or `allow` both.
        catch_up: how late a run may still start, for example after an outage.
    """

    cron: Line
    zone: Line = "UTC"
    overlap: Annotated[
        Literal["skip", "queue", "replace", "allow"], choice("skip", "queue", "replace", "allow")
    ] = "skip"
    catch_up: Duration = "1h"

    @model_validator(mode="before")
    @classmethod
    def _read_short_form(cls, data: Any) -> Any:
        return {"cron": data} if isinstance(data, str) else data


class Backoff(Block):
    """How long a failed task waits before its next attempt.

    Attributes:
        delay: delay before the second attempt.
        factor: factor by which the delay grows with each attempt.
        max_delay: longest delay.
    """

    delay: Duration = default("restart.delay_ms")
    factor: Annotated[int | float, decimal(1000, 1_000_000)] = default("restart.factor_thousandths")
    max_delay: Duration = default("restart.max_delay_ms")


@public
class Job(Workload):
    """A job: a program that runs until it has succeeded, once or many times.

    The keys that define what to run, and where, are the same as in `Service`.

    Attributes:
        kind: must be `job` in a file.
        count: number of tasks in a run; each gets a `TASK_INDEX`, starting at 0.
        each: in place of `count`, a file with one line for each task, or a list; a task gets its
            line as `TASK_INPUT`.
        parallel: maximum number of tasks that run at once. 0 means as many as fit; if the job asks
            for no resources, that is one task for each core of the cluster.
        retries: how many times a failed task is retried. Losing a node does not use up a retry.
        requeue: whether a task that is interrupted, as by preemption or a lost node, starts again
            without using up a retry. If false, the interruption counts as a failed attempt.
        requeue_on: exit codes with which a task asks to be started again, after its `backoff` and
            without using up a retry.
        timeout: time limit of one attempt. At the limit, the task gets `stop.signal`, is killed
            after `stop.timeout`, and counts as failed.
        priority: runs with a higher priority are scheduled first; can be negative.
        preemptible: the job's tasks may be stopped to make room for work with a higher priority,
            and start again later.
        gang: all tasks start together or not at all, and if one fails, all start again.
        schedule: when runs start automatically; a string is short for `schedule.cron`.
        needs_end: how a job in `needs` must end, if it does not have to succeed: `any`, `failure`
            or `own_failure`, as in `{train: any}`. A run that was cancelled because one of its own
            needs failed counts as `failure`, but not as `own_failure`.
        needs_tasks: for jobs in `needs`, the only tasks to wait for, as in `{shards: "3,5-7"}`.
        serial_group: the name of a group. Your runs in the same group execute one at a time, oldest
            first, even if they belong to different jobs of the project.
        keep_runs: number of finished runs that are kept. Up to the same number of failed runs is
            kept too, so that later successful runs don't displace them.
        keep_for: how long a finished run is kept; the newest is kept regardless.
        temporary: the job is removed automatically once the time `keep_for` has passed since its
            last run ended.
        keep_results_for: with `temporary`, how long a run is kept while it has files on nodes, or
            outputs that nobody has fetched. `zlayerd run --keep-for` sets it.
        outputs: files and folders to keep from each task: paths or patterns, relative to the folder
            in which the task starts.
        checkpoint: files and folders, written like `outputs`, that are stored when an attempt fails
            or is interrupted. The task's next attempt starts with them, on any node.
        interactive: the job has a single task, whose input and output are connected to a client.
            The task waits up to 30 s for that client to connect. `zlayerd run -i` sets this key.
        wait_for_reader: if the client that follows a task's output reads too slowly, the task's
            writes block, as in a pipe. `zlayerd run` sets this key.
    """

    noun: ClassVar[str] = "job"

    kind: Annotated[Literal["job"], choice("job")] = "job"
    count: Annotated[int, whole(*limits_of("count"))] = default("job.count")
    each: Annotated[
        str | tuple[str, ...] | dict[str, str | int] | None, BeforeValidator(_parse_inputs)
    ] = None
    parallel: Annotated[int, whole(*limits_of("parallel"))] = default("job.parallel")
    retries: Annotated[int, whole(*limits_of("retries"))] = default("job.retries")
    requeue: Switch = True
    requeue_on: tuple[Annotated[int, whole(1, 255)], ...] = ()
    backoff: Backoff = Backoff()
    timeout: PositiveDuration | None = None
    priority: Annotated[int, whole(*limits_of("priority"))] = default("job.priority")
    preemptible: Switch = False
    gang: Switch = False
    schedule: JobSchedule | None = None
    needs_end: dict[
        Name,
        Annotated[
            Literal["any", "failure", "own_failure"], choice("any", "failure", "own_failure")
        ],
    ] = Field(default_factory=dict)
    needs_tasks: dict[Name, Annotated[str, BeforeValidator(_tasks)]] = Field(default_factory=dict)
    serial_group: Text | None = None
    keep_runs: Annotated[int, whole(*limits_of("keep_runs"))] = default("job.keep_runs")
    keep_for: Duration = default("job.keep_for_ms")
    temporary: Switch = False
    keep_results_for: Duration | None = None
    outputs: Annotated[tuple[Line, ...], BeforeValidator(as_list)] = ()
    checkpoint: Annotated[tuple[Line, ...], BeforeValidator(as_list)] = ()
    interactive: Switch = False
    wait_for_reader: Switch = False

    if TYPE_CHECKING:

        def __init__(self, **keys: Unpack[JobKeywords]) -> None: ...

    @model_validator(mode="before")
    @classmethod
    def _reject_service(cls, data: Any) -> Any:
        """Reject a service with a single error, instead of one for each of its keys."""
        if isinstance(data, dict) and data.get("kind") in ("service", "per_node"):
            error = field_error("this is a service", "job; use `zlayerd service apply` for it")
            raise field_errors([(("kind",), error)])
        return data

    @field_validator("place")
    @classmethod
    def _default_affinity(cls, place: Place) -> Place:
        if "affinity" in place.model_fields_set or place.over is not None:
            return place
        # Do not mark `affinity` as set: the declaration has not named it.
        return Place.model_construct({*place.model_fields_set}, **dict(place, affinity="auto"))

    @model_validator(mode="after")
    def _check_consistency(self) -> Self:
        drivers = 'exec: ["program", …] or python: module:function'
        errors = [
            *self._driver_errors(("exec", "python"), drivers),
            *self._requirements_errors(),
            *self._shared_errors(),
            *self._contradictions(),
        ]
        if errors:
            raise field_errors(errors)
        return self

    def _contradictions(self) -> Errors:
        if self.gang and self.count > _PARALLEL_MAX:
            message = f"a gang of {self.count} tasks is too large"
            yield ("count",), field_error(message, f"at most {_PARALLEL_MAX}", sibling="gang")
        elif self.gang and self.parallel not in (0, self.count):
            message = f"all {self.count} tasks of a gang run at once, got {self.parallel}"
            yield ("parallel",), field_error(message, "no such key with gang", sibling="gang")
        if self.gang and self.network:
            reason = "the tasks of a gang reach each other on their nodes' network"
            yield ("network",), field_error(reason, "only one of them", sibling="gang")
        if isinstance(self.each, str | tuple) and self.count != 1:
            yield ("count",), field_error("each sets the number of tasks", "only one of them")
        if self.checkpoint and self.workdir is not None:
            reason = "it would overwrite the files in workdir"
            yield ("checkpoint",), field_error(reason, "only one of them", sibling="workdir")
        for key in ("needs_end", "needs_tasks"):
            for name in sorted(getattr(self, key).keys() - {*self.needs}):
                yield (key, name), field_error(f"{name} is not in needs", "a name from needs")
        if self.place.affinity == "pin":
            yield ("place", "affinity"), field_error("tasks can't be pinned", "spread or pack")
        if self.stop.unready_first != "0s":
            yield ("stop", "unready_first"), field_error("a job has no endpoints", "no such key")
        if self.temporary and self.schedule is not None:
            message = "a job with a schedule would remove itself between two runs"
            yield ("temporary",), field_error(message, "only one of them")
        if self.keep_results_for is not None and not self.temporary:
            reason = "it is for a job with temporary: true"
            yield ("keep_results_for",), field_error(reason, "keep_for in its place")

    def _own_variables(self) -> tuple[str, ...]:
        names = [*super()._own_variables()]
        if self.each:
            names.append("TASK_INPUT")
        if self.needs:
            names.append("TASK_NEEDS")
        if self.resources.exclusive:
            names.append("TASK_CPUS")
        if self.resources.all_memory:
            names.append("TASK_MEMORY_MIB")
        names += _TASK_VARIABLES
        if self.gang:
            names += _GANG_VARIABLES
        return tuple(names)

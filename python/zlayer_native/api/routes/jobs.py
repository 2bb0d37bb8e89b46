"""Handlers of `/api/v1/jobs`. Any server forwards these requests to the leader.

Jobs are written and read in the job file's format, as JSON. The core's format is not exposed.
"""

from typing import Annotated, Any, cast

from pydantic import Field
from starlette.requests import Request

from zlayer_native.api.dashboard.search import JobSearch, SearchedCopy, next_link
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Created, Json
from zlayer_native.api.messages.consistency import STALE
from zlayer_native.api.messages.fields import DocumentedAs
from zlayer_native.api.messages.links import next_page
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.messages.submissions import submission_of
from zlayer_native.api.messages.workloads import Forcing, NoteParameters, read_workload
from zlayer_native.api.operations.jobs import JobChanged, JobOperations, read_job
from zlayer_native.api.operations.listing import page_of
from zlayer_native.api.operations.logs.cursors import PATTERN
from zlayer_native.api.operations.logs.run_output import read_run_output
from zlayer_native.api.security import access, accounts, actor
from zlayer_native.model.generated.jobs import JobDetails, JobsPage
from zlayer_native.model.jobs import task_ranges
from zlayer_native.model.jobs import task_selection as only_tasks
from zlayer_native.model.jobs.declaration import COUNT_MAX, Job
from zlayer_native.model.jobs.runs import WAIT_MS_MAX
from zlayer_native.model.jobs.spec import job_declaration_of
from zlayer_native.model.output.run_part import Position, RunOutput
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.model.workload.private_parts import masked_env

#: A job in the job file's form; `read_workload` checks it.
JobDocument = Annotated[dict[str, Any], DocumentedAs(Job)]

#: More than the live and former lanes that the core retains for a run.
_LANES_MAX = 10_000
#: The list parameters that the leader applies. A search does not support them.
_LEADER_FILTERS = {"names", "active", "ended_since_ms", "tasks", "env_prefix"}


class JobsParameters(parsing.Page, JobSearch):
    """Which jobs to list."""

    #: Only names after this one; pass the last name of the previous page.
    after: fields.QualifiedOrEmpty = ""
    #: Only the jobs with these names, separated by commas; unknown names are ignored.
    names: Annotated[
        str | None,
        Field(pattern="^[^,]+(,[^,]+){0,199}$", max_length=16_000),
        fields.Expected("1 to 200 names, separated by commas"),
    ] = None
    #: Only jobs with a run that has not ended.
    active: fields.Switch = False
    #: Only jobs with a run that had not ended before this time, in Unix milliseconds.
    ended_since_ms: Annotated[int | None, fields.Whole(0, fields.ID_MAX)] = None
    #: Include `tasks` and `declared`. A page may then end early, with `more`.
    tasks: fields.Switch = False
    #: Include the variables with this prefix in `declared`. Their values need the scope `operate`.
    env_prefix: Annotated[
        str | None, Field(max_length=200), fields.Expected("at most 200 characters")
    ] = None


class JobsListed(JobsPage, SearchedCopy):
    """A page of jobs, sorted by name unless `sort` says otherwise."""


class RunParameters(parsing.Parameters):
    """Query parameters that select a run, and set how long to wait for it to change."""

    #: Number of the run; defaults to the newest.
    run: Annotated[int | None, fields.Whole(1, fields.ID_MAX)] = None
    #: Only the task with this index.
    task: Annotated[int | None, fields.Whole(0, COUNT_MAX - 1)] = None
    #: The `revision` from the previous response.
    after_revision: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0
    #: Wait up to this many milliseconds for a revision above `after_revision`.
    wait_ms: Annotated[int, fields.Whole(0, WAIT_MS_MAX)] = 0


class JobParameters(RunParameters):
    """Query parameters that select which details of a job to return."""

    #: Include, for every node, the reason why no task can be placed on it.
    why: fields.Switch = False
    #: Maximum number of lanes to list; running lanes come first.
    max_lanes: Annotated[int, fields.Whole(0, _LANES_MAX)] = 100
    #: Include `stored`: the artifact with the outputs of each task, a tar archive. Checkpoints
    #: are in `stored_checkpoints`.
    outputs: fields.Switch = False


class JobLogsParameters(RunParameters):
    """Query parameters for reading a run's output."""

    #: Start time, in Unix milliseconds.
    since_ms: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0
    #: The `cursors` from the previous response; the output continues from there.
    cursors: Annotated[
        str, Field(pattern=PATTERN), fields.Expected("the cursors of an earlier response")
    ] = ""
    #: Return less output, so that the response stays below 256 KiB.
    brief: fields.Switch = False
    #: Read only this batch of 100 lanes, counting from 0. For a run with more than 100 lanes,
    #: `batch` or `task` is required.
    batch: Annotated[int | None, fields.Whole(0, _LANES_MAX)] = None


class JobApplyParameters(Forcing, NoteParameters):
    """Query parameters for creating or updating a job."""

    #: Change nothing; only report what would happen.
    dry_run: fields.Switch = False
    #: Apply only if the job has this revision; 0 means that the job must not exist.
    if_revision: Annotated[int | None, fields.Whole(0, fields.ID_MAX)] = None
    #: Start a run of only these tasks: `failed`, or indexes and ranges such as `166,180-186`. The
    #: outcomes and outputs of the others carry over from the newest run.
    only: Annotated[
        str | None,
        Field(pattern=only_tasks.PATTERN, max_length=only_tasks.CHARACTERS_MAX),
        fields.Expected(only_tasks.EXPECTED),
    ] = None


class ChosenRun(parsing.Body):
    """A run of a job."""

    #: Number of the run.
    run: Annotated[int | None, fields.Whole(1, fields.ID_MAX)] = None


class ChosenTasks(ChosenRun):
    """A run of a job, or some of its tasks."""

    #: Only these tasks, such as `3,5-7`. `run` then defaults to the newest.
    tasks: Annotated[
        str | None,
        Field(pattern=f"^{task_ranges.PATTERN}$", max_length=task_ranges.CHARACTERS_MAX),
        fields.Expected(task_ranges.EXPECTED),
    ] = None


class RunToCancel(ChosenTasks):
    """A run of a job, and how to end its tasks."""

    #: Kill the tasks without waiting for `stop.timeout`, also those that are already stopping.
    now: fields.Switch = False


class JobRemovalParameters(Forcing):
    """How to remove a job."""

    #: Remove it only if it has this revision.
    if_revision: Annotated[int | None, fields.Whole(1, fields.ID_MAX)] = None


class JobShown(JobDetails):
    """Full details of a job and one of its runs."""

    #: The declaration, in a form that can be submitted again.
    spec: JobDocument
    #: Total number of lanes in the run; `lanes` may list only the first ones.
    lane_count: int


class Jobs:
    """Handlers of jobs."""

    async def index(self, request: Request, query: JobsParameters) -> Json[JobsListed]:
        """List jobs by name, or search and sort them; each has its newest run.

        `q`, `sort`, `order`, `offset`, `state` or `owner` make the request a search, which is
        paged with `offset` instead of `after`, and may be a second or two behind.
        """
        filters = query.model_dump(include=_LEADER_FILTERS, exclude_defaults=True)
        if query.names:
            filters["names"] = query.names.split(",")
        if query.is_search(*_LEADER_FILTERS):
            if filters:
                raise parsing.invalid_field(min(filters), "can't be combined with a search")
            found = await query.find(request)
            return Json(cast("JobsListed", found), next_link(request, found) | STALE)
        core, is_all = access.core(request), access.lists_all(request, query)
        if is_all:
            await core.read_barrier()  # A project may have been created through another server.
        page = await page_of(core, "jobs", query.after, query.limit, all_projects=is_all, **filters)
        if query.env_prefix is not None and not access.may_read_env(request):
            for declared in filter(None, (job.get("declared") for job in page["items"])):
                declared["env"] = masked_env(declared["env"])
        page["items"] = access.shown_rows(request, page["items"])
        names = [job["name"] for job in page["items"]]
        full = len(names) if page.get("more") else query.limit
        return Json(cast("JobsListed", page), next_page(request, full, names))

    async def show(self, request: Request, query: JobParameters) -> Json[JobShown]:
        """Get a job: its declaration, its runs, and the failures and lanes of one run.

        To follow a run, repeat the request with `after_revision` and `wait_ms` until the run has
        `ended_ms`.
        """
        name = job_name(request)
        job = await read_job(access.core(request), name, **query.model_dump(exclude={"max_lanes"}))
        (job,) = access.shown_rows(request, [job])
        # If not all lanes fit, prefer the running ones, and then those that were stopped.
        lanes = sorted(
            job["lanes"],
            key=lambda lane: 0 if lane["state"] else 1 if "stop_cause" in lane else 2,
        )
        return Json(
            {
                **job,
                "spec": access.shown(request, job_declaration_of(name, job["spec"])),
                "lanes": lanes[: query.max_lanes],
                "lane_count": len(lanes),
            }
        )

    async def logs(self, request: Request, query: JobLogsParameters) -> Json[RunOutput]:
        """Read the next part of a run's output, with the `cursors` to continue from.

        With `wait_ms`, the request also waits for new output. The output is complete when the run
        has `ended_ms` and `more` is false.

        A WebSocket at this path gets each part as soon as it is written.
        """
        position = cast("Position", query.model_dump(exclude_none=True))
        part = await read_run_output(access.core(request), job_name(request), position)
        return Json(part)

    async def apply(
        self, request: Request, query: JobApplyParameters, body: JobDocument
    ) -> Json[JobChanged] | Created[JobChanged]:
        """Create or update a job. A new or changed job starts a run, unless it has a schedule.

        Submitting the same declaration again starts nothing and returns the newest run. A changed
        one cancels the runs that have not started, and lists them in `cancelled`. `name` and `kind`
        are optional in the body.
        """
        name = job_name(request)
        job = read_workload(Job, name, body)
        change = JobOperations(
            access.core(request),
            actor.name(request),
            name,
            query.dry_run,
            query.if_revision,
            force=access.may_force(request, query.force),
            member=accounts.member(request),
            submission=submission_of(request, dry_run=query.dry_run),
        )
        result = await change.apply(job, query.note(), query.only)
        return Created(result) if result["is_new"] and not query.dry_run else Json(result)

    async def trigger(self, request: Request) -> Json[JobChanged]:
        """Start another run of the job."""
        await _check_no_body(request, "trigger")
        return Json(await self._operations_for_caller(request).trigger())

    async def cancel(self, request: Request, query: Forcing, body: RunToCancel) -> Json[JobChanged]:
        """Cancel the run `run`, or all unfinished runs, and stop their tasks.

        With `tasks`, only those tasks are cancelled, unless they have already ended.
        """
        job = self._operations_for_caller(request, query.force)
        return Json(await job.cancel(body.run, body.now, body.tasks))

    async def requeue(
        self, request: Request, query: Forcing, body: ChosenTasks
    ) -> Json[JobChanged]:
        """Stop running tasks of the run `run`, or of the newest, and start them again.

        This does not count as a retry. A gang is restarted as a whole.
        """
        return Json(
            await self._operations_for_caller(request, query.force).requeue(body.run, body.tasks)
        )

    async def retry(self, request: Request, body: ChosenRun) -> Json[JobChanged]:
        """Retry the tasks that did not succeed in the run `run`, or in the newest run."""
        return Json(await self._operations_for_caller(request).retry(body.run))

    async def fetched(self, request: Request, body: ChosenRun) -> Json[JobChanged]:
        """Note that all outputs of the run `run`, or of the newest run, were downloaded.

        The run is then no longer retained for `keep_results_for` because of its outputs.
        """
        return Json(await self._operations_for_caller(request).fetched(body.run))

    async def remove(self, request: Request, query: JobRemovalParameters) -> Json[JobChanged]:
        """Stop all tasks, then delete the job and its runs."""
        await _check_no_body(request, "remove")
        return Json(
            await self._operations_for_caller(request, query.force, query.if_revision).remove()
        )

    def _operations_for_caller(
        self, request: Request, force: bool = False, if_revision: int | None = None
    ) -> JobOperations:
        return JobOperations(
            access.core(request),
            actor.name(request),
            job_name(request),
            if_revision=if_revision,
            force=access.may_force(request, force),
            member=accounts.member(request),
        )


async def _check_no_body(request: Request, verb: str) -> None:
    if await request.body() not in (b"", b"{}"):
        raise parsing.invalid_field("body", f"{verb} takes no request body")


def job_name(request: Request) -> str:
    """Return the validated job name from the URL path."""
    name: str = request.path_params["name"]
    if not is_name(name):
        raise Problem(404, "job_not_found", f"there is no such job: a name must be {NAME_EXPECTED}")
    return name

"""Operations on jobs."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NotRequired, TypedDict, cast

from zlayer_native._bridge.calls import Administers
from zlayer_native.api.operations.account_notes import account_notes, stop_notes
from zlayer_native.api.operations.images import keep_digests
from zlayer_native.api.operations.services import (
    NO_MEMBER,
    Member,
    ServiceOperations,
    with_version_note,
)
from zlayer_native.errors import InvalidRequest
from zlayer_native.model.generated.jobs import JobsQuery, JobSummary, JobView
from zlayer_native.model.generated.services import ReasonCount, RevivedRun, Verb
from zlayer_native.model.generated.spec import VersionNote
from zlayer_native.model.jobs import task_ranges
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.spec import job_to_spec
from zlayer_native.model.jobs.task_selection import only_to_spec
from zlayer_native.model.services.advice import advise
from zlayer_native.model.services.refusals import check_refusals
lazy from zlayer_native._bridge.server import Server
lazy from zlayer_native.model.applications.submission import Submission

_PAGE = 1000


class JobChanged(TypedDict):
    """The result of a change to a job, or of a dry run."""

    name: str
    #: Revision of the job.
    revision: int
    version: int
    is_new: bool
    #: In a dry run of a declaration: the declaration is already in effect, and no run is due or has
    #: to be retried.
    up_to_date: NotRequired[bool]
    #: Number of the run that the change created or affected; null if there is none.
    run: int | None
    #: Numbers of the queued runs that a new version cancelled; `notes` says whose they were.
    cancelled: NotRequired[list[int]]
    #: For a retry: the runs that had been cancelled because of this run, and are queued again.
    revived: NotRequired[list[RevivedRun]]
    #: Why tasks of that run cannot be placed.
    reasons: list[ReasonCount]
    #: Human-readable notes.
    notes: list[str]
    #: In mode `static`, ids of the nodes that have not received the change yet.
    partial: list[int]


@dataclass(frozen=True)
class JobOperations:
    """Changes the job `name` on behalf of `actor`. `ServiceOperations` describes the fields."""

    core: Administers
    actor: str
    name: str
    dry_run: bool = False
    if_revision: int | None = None
    force: bool = False
    member: Member = NO_MEMBER
    submission: "(Submission | None)" = None

    async def apply(
        self, job: Job, note: VersionNote | None = None, only: str | None = None
    ) -> JobChanged:
        """Create or update the job. The result's notes include warnings about the declaration.

        `only` limits the job's run to some of its tasks. It has the format that `only_text`
        returns.
        """
        check_refusals(job)
        spec = with_version_note(job_to_spec(job), note)
        await keep_digests(cast("Server", self.core), job, spec)
        if only is not None and (job_spec := spec.get("job")):
            job_spec["only"] = only_to_spec(only)
        try:
            result = await self._change({"apply": {"spec": spec}})
        # A job file has the keys of the spec's `job` at its top level.
        except InvalidRequest as error:
            renamed = InvalidRequest(str(error).removeprefix("job."), code=error.code)
            renamed.field = error.field.removeprefix("job.")
            raise renamed from None
        notes = [*advise(job), *account_notes(self.core, job, self.member.user)]
        notes += stop_notes(self.core, job)
        return {**result, "notes": [*result["notes"], *notes]}

    async def trigger(self) -> JobChanged:
        """Add a run of the newest version."""
        return await self._change({"job": "trigger"})

    async def cancel(
        self, run: int | None, now: bool = False, tasks: str | None = None
    ) -> JobChanged:
        """Cancel a run, or all that are unfinished. With `now`, their tasks are killed.

        With `tasks`, such as `3,5-7`, cancel only these, of that run or the newest.
        """
        if tasks is not None:
            ranges = task_ranges.parse_ranges(tasks)
            return await self._change(
                {"job": {"cancel_tasks": {"run": run, "tasks": ranges, "now": now}}}
            )
        if now:
            return await self._change({"job": {"kill": {"run": run}}})
        return await self._change({"job": {"cancel": {"run": run}}})

    async def requeue(self, run: int | None, tasks: str | None = None) -> JobChanged:
        """Interrupt the running tasks of a run, or of the newest; with `tasks`, only these."""
        ranges = None if tasks is None else task_ranges.parse_ranges(tasks)
        return await self._change({"job": {"requeue": {"run": run, "tasks": ranges}}})

    async def retry(self, run: int | None) -> JobChanged:
        """Reopen a run, or the newest, for its tasks that did not succeed."""
        return await self._change({"job": {"retry": {"run": run}}})

    async def fetched(self, run: int | None) -> JobChanged:
        """Record that all outputs of a run, or of the newest, were downloaded."""
        return await self._change({"job": {"fetched": {"run": run}}})

    async def remove(self) -> JobChanged:
        """Stop all tasks, then forget the job."""
        return await self._change({"job": "remove"})

    async def _change(self, verb: Verb) -> JobChanged:
        record = ServiceOperations(
            self.core,
            self.actor,
            self.name,
            self.dry_run,
            self.if_revision,
            self.force,
            self.member,
            self.submission,
        )
        result = await record.change(verb)
        changed: JobChanged = {
            "name": result["name"],
            "revision": result["revision"],
            "version": result["version"],
            "is_new": result["is_new"],
            "run": result.get("run"),
            "cancelled": result.get("cancelled", []),
            "reasons": result["reasons"],
            "notes": result["notes"],
            "partial": result.get("partial", []),
        }
        if revived := result.get("revived"):
            changed["revived"] = revived
        return {**changed, "up_to_date": True} if result.get("up_to_date") else changed


async def read_job(
    core: Administers,
    name: str,
    *,
    run: int | None = None,
    task: int | None = None,
    why: bool = False,
    outputs: bool = False,
    after_revision: int = 0,
    wait_ms: int = 0,
) -> JobView:
    """Return a job with one run, by default the newest; wait up to `wait_ms` for a change."""
    return await core.admin_request(
        {
            "job": {
                "name": name,
                "run": run,
                "task": task,
                "why": why,
                "outputs": outputs,
                "after_revision": after_revision,
                "wait_ms": wait_ms,
            }
        }
    )


async def list_jobs(core: Administers, most: int | None = None) -> Sequence[JobSummary]:
    """Return the jobs of all projects, stopping after the page that exceeds `most`."""
    jobs: list[JobSummary] = []
    while True:
        after = jobs[-1]["name"] if jobs else ""
        query: JobsQuery = {"after": after, "limit": _PAGE, "project": "*"}
        page = (await core.admin_request({"jobs": query}))["items"]
        jobs += page
        if len(page) < _PAGE or (most is not None and len(jobs) > most):
            return jobs

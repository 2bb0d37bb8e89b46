"""Handler of `/api/v1/dashboard/jobs`, an alias of a search of the list of jobs."""

from starlette.requests import Request

from zlayer_native.api.dashboard import paging
from zlayer_native.api.dashboard.search import JobSearch, JobState, job_state
from zlayer_native.api.messages.answers import Json, pick_fields
from zlayer_native.model.generated.jobs import JobSummary


class JobRow(JobSummary):
    """A summary of a job, with its state."""

    #: The state of its newest run; `scheduled` if it has none.
    state: JobState


class JobsFound(paging.Position):
    """A page of jobs."""

    items: list[JobRow]
    #: Number of jobs in each state that match the other filters.
    counts: dict[str, int]
    #: Whether the items are stale because no leader responds.
    stale: bool


async def index(request: Request, query: JobSearch) -> Json[JobsFound]:
    """Search and sort jobs; return one page and the counts by state.

    An alias of a search of `GET /api/v1/jobs`.
    """
    found = await query.find(request)
    rows = [{**job, "state": job_state(job)} for job in found["items"]]
    return Json(pick_fields(JobsFound, {**found, "items": rows}))

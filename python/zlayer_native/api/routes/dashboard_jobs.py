"""Handler of `/api/v1/dashboard/jobs`: a sortable list."""

from __future__ import annotations

from collections import Counter
from typing import Annotated, Literal

from pydantic import Field
from starlette.requests import Request

from zlayer_native.api import fields
from zlayer_native.api.answers import Json
from zlayer_native.api.dashboard import paging
from zlayer_native.api.dashboard.job_index import JOB_STATES, JobRow, JobState
from zlayer_native.api.dashboard.live_view import Dashboard
from zlayer_native.api.problem import Problem


class JobSearch(paging.Listing):
    """Which jobs to list, and in which order."""

    #: What to sort by; `state` puts failed and running jobs first.
    sort: Annotated[Literal["name", "state"], fields.Expected("name or state")] = "name"
    #: Only jobs in one of these states.
    state: list[Annotated[JobState, fields.Expected(f"one of {', '.join(JOB_STATES)}")]] = Field(
        default_factory=list
    )


class JobsFound(paging.Position):
    """A page of jobs."""

    items: list[JobRow]
    #: Number of jobs in each state that match the other filters.
    counts: dict[str, int]
    #: Whether the items are stale because no leader responds.
    stale: bool


class DashboardJobs:
    """Handler of the dashboard's list of jobs. Answers may be a second or two old."""

    def __init__(self, dashboard: Dashboard) -> None:
        self._dashboard = dashboard

    async def index(self, request: Request, query: JobSearch) -> Json[JobsFound]:
        """Search and sort jobs; return one page and the counts by state."""
        jobs = self._dashboard.view().jobs
        await jobs.wait_listed()
        if jobs.rows is None:
            raise Problem(
                503, "no_leader", "no leader answered, so jobs can't be listed", "try again"
            )
        text = query.q.lower()
        rows = [row for row in jobs.rows if text in row["name"].lower()]
        counts = Counter(row["state"] for row in rows)
        if query.state:
            rows = [row for row in rows if row["state"] in query.state]
        if query.sort == "state":
            rows.sort(key=lambda row: JOB_STATES.index(row["state"]))
        items = paging.fitting(query.of(rows))
        page: JobsFound = {
            **query.position(len(items), len(rows)),
            "items": items,
            "counts": {state: counts[state] for state in JOB_STATES},
            "stale": jobs.is_stale,
        }
        return paging.answer(page)

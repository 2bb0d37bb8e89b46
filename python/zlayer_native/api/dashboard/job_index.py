"""An index of the jobs, listed again and again: the progress of their tasks has no events."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Literal, TypeAlias, get_args

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.generated.jobs import JobSummary
from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.service_index import LIST_SECS, STALE
from zlayer_native.errors import ZLayerError
from zlayer_native.operations.jobs import list_jobs
from zlayer_native.supervision import restarted

#: Those that need attention first.
JobState: TypeAlias = Literal[
    "failed", "running", "cancelling", "queued", "scheduled", "succeeded", "cancelled"
]
JOB_STATES: tuple[JobState, ...] = get_args(JobState)

#: Seconds between two listings: at least, and more for each job, which bounds their cost.
_GAP_SECS, _GAP_SECS_PER_JOB = 1.0, 0.003

#: Feature level from which there are jobs.
_JOBS_LEVEL = 4


class JobRow(JobSummary):
    """A summary of a job, with its state."""

    #: The state of its newest run; `scheduled` if it has none.
    state: JobState


class JobIndex:
    """The jobs as they were last listed; current while `list_forever` runs.

    Attributes:
        rows: the jobs, in order of name; None before the first listing.
        is_stale: whether the last listing failed.
    """

    def __init__(self, core: Server) -> None:
        self._core = core
        self.rows: list[JobRow] | None = None
        self.is_stale = False
        self._was_listed = asyncio.Event()
        self._has_changed = False
        self._level = 0

    def take_changed(self) -> bool:
        """Return whether a job has changed since the last call; `rows` has the change."""
        has_changed, self._has_changed = self._has_changed, False
        return has_changed

    async def wait_listed(self) -> None:
        """Wait until a listing was tried."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LIST_SECS):
                await self._was_listed.wait()

    @restarted("the dashboard's list of jobs")
    async def list_forever(self) -> None:
        """List the jobs about once a second, or less often if there are many."""
        while True:
            await self._list()
            self._was_listed.set()
            await asyncio.sleep(_GAP_SECS + _GAP_SECS_PER_JOB * len(self.rows or ()))

    async def _list(self) -> None:
        if self._level < _JOBS_LEVEL:
            self._level = parse(self._core.status())["feature_level"]["level"]
        if self._level < _JOBS_LEVEL:
            self.rows = []  # The leader may be of a release that refuses the question.
            return
        try:
            async with asyncio.timeout(LIST_SECS):
                jobs = await list_jobs(self._core)
        except (ZLayerError, TimeoutError):
            self._has_changed |= not self.is_stale
            self.rows = self.rows and [{**row, "verdict": STALE} for row in self.rows]
            self.is_stale = True
            return
        rows: list[JobRow] = [
            {**job, "state": job["run"]["state"] if job["run"] else "scheduled"} for job in jobs
        ]
        self._has_changed |= rows != self.rows
        self.rows, self.is_stale = rows, False

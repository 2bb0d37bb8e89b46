"""Jobs of a cluster, without asyncio."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from zlayer_native._process_bound import ProcessBound
from zlayer_native._public import public_blocking
from zlayer_native.blocking.loop import EventLoopThread
from zlayer_native.cluster.base import Cluster as AsyncCluster
from zlayer_native.cluster.jobs.model import JobChange, JobSummary, JobView
from zlayer_native.cluster.service_output import OutputLine
from zlayer_native.jobs.declaration import Job


@public_blocking
class ClusterJobs(ProcessBound):
    """The cluster's jobs; see `zlayer_native.ClusterJobs`."""

    def __init__(self, cluster: AsyncCluster, loop: EventLoopThread) -> None:
        self._jobs = cluster.jobs
        self._loop = loop

    def _describe(self) -> str:
        return self._jobs._describe()

    def apply(
        self,
        job: Job | Mapping[str, Any] | str | os.PathLike[str],
        *,
        dry_run: bool = False,
        if_revision: int | None = None,
    ) -> JobChange:
        """Create or update a job, and start a run unless it has a schedule."""
        return self._loop.run(self._jobs.apply(job, dry_run=dry_run, if_revision=if_revision))

    def trigger(self, name: str) -> JobChange:
        """Start another run of a job."""
        return self._loop.run(self._jobs.trigger(name))

    def cancel(self, name: str, run: int | None = None) -> JobChange:
        """Cancel a run, or by default all unfinished runs, and stop their tasks."""
        return self._loop.run(self._jobs.cancel(name, run))

    def retry(self, name: str, run: int | None = None) -> JobChange:
        """Retry the tasks that did not succeed in a run, by default the newest run."""
        return self._loop.run(self._jobs.retry(name, run))

    def remove(self, name: str) -> JobChange:
        """Stop all tasks of a job, then delete it and its runs."""
        return self._loop.run(self._jobs.remove(name))

    def list(self) -> Sequence[JobSummary]:
        """Return all jobs, sorted by name."""
        return self._loop.run(self._jobs.list())

    def get(self, name: str, run: int | None = None) -> JobView:
        """Return a job's declaration and runs, and one run's failures (default: the newest)."""
        return self._loop.run(self._jobs.get(name, run))

    def wait(
        self, job: str | JobChange, timeout: float | None = None, *, check: bool = True
    ) -> JobView:
        """Wait until a run has ended; return the job."""
        return self._loop.run(self._jobs.wait(job, timeout, check=check))

    def logs(
        self, name: str, task: int | None = None, *, run: int | None = None, follow: bool = False
    ) -> Iterator[OutputLine]:
        """Yield the output of a run's tasks."""
        return self._loop.each(self._jobs.logs(name, task, run=run, follow=follow))

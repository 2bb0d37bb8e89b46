"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

import os
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import zlayer_native.client.connection.jobs as original
from zlayer_native._public import public_blocking
from zlayer_native.client.connection.service_output import OutputLine
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.model.views.applied import Applied
from zlayer_native.model.views.jobs import JobChange, JobSummary, JobView
from zlayer_native.model.views.services import PlacementReason
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterJobs(ProcessBound):
    """The same as `zlayer_native.ClusterJobs`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterJobs = cluster.jobs
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def apply(
        self,
        job: Job | Mapping[str, Any] | str | os.PathLike[str],
        *,
        dry_run: bool = False,
        if_revision: int | None = None,
        force: bool = False,
        only: str | Iterable[int] | None = None,
        pull: bool = False,
        accept_volumes: Sequence[str] = (),
    ) -> JobChange:
        """Create or update a job, and start a run unless it has a schedule."""
        return self._loop.run(
            self._inner.apply(
                job,
                dry_run=dry_run,
                if_revision=if_revision,
                force=force,
                only=only,
                pull=pull,
                accept_volumes=accept_volumes,
            )
        )

    def trigger(self, name: str) -> JobChange:
        """Start another run of a job."""
        return self._loop.run(self._inner.trigger(name))

    def cancel(
        self,
        name: str,
        run: int | None = None,
        *,
        force: bool = False,
        now: bool = False,
        tasks: str | Iterable[int] | None = None,
    ) -> JobChange:
        """Cancel a run, or by default all unfinished runs, and stop their tasks."""
        return self._loop.run(self._inner.cancel(name, run, force=force, now=now, tasks=tasks))

    def requeue(
        self,
        name: str,
        run: int | None = None,
        *,
        force: bool = False,
        tasks: str | Iterable[int] | None = None,
    ) -> JobChange:
        """Stop the running tasks of a run, by default the newest, and start them again."""
        return self._loop.run(self._inner.requeue(name, run, force=force, tasks=tasks))

    def retry(self, name: str, run: int | None = None) -> JobChange:
        """Retry the tasks that did not succeed in a run, by default the newest run."""
        return self._loop.run(self._inner.retry(name, run))

    def remove(self, name: str, *, force: bool = False) -> JobChange:
        """Stop all tasks of a job, then delete it and its runs. `force` is as for `cancel`."""
        return self._loop.run(self._inner.remove(name, force=force))

    def remove_many(
        self,
        names: Iterable[str] | None = None,
        *,
        owner: str | None = None,
        ended: bool = False,
        force: bool = False,
    ) -> Sequence[JobChange]:
        """Remove the jobs that meet all the given conditions; return a change for each."""
        return self._loop.run(self._inner.remove_many(names, owner=owner, ended=ended, force=force))

    def list(self, *, all_projects: bool = False) -> Sequence[JobSummary]:
        """Return the project's jobs, sorted by name."""
        return self._loop.run(self._inner.list(all_projects=all_projects))

    def get(self, name: str, run: int | None = None) -> JobView:
        """Return a job's declaration and runs, and one run's failures (default: the newest)."""
        return self._loop.run(self._inner.get(name, run))

    def explain(self, name: str, run: int | None = None) -> Sequence[PlacementReason]:
        """Return, for each node, why no further task of a run is placed there."""
        return self._loop.run(self._inner.explain(name, run))

    def wait(
        self, job: str | JobChange | Applied, timeout: Duration | None = None, *, check: bool = True
    ) -> JobView:
        """Wait until a run has ended; return the job. Survives a change of leader."""
        return self._loop.run(self._inner.wait(job, timeout, check=check))

    def logs(
        self,
        name: str | JobChange,
        task: int | None = None,
        *,
        run: int | None = None,
        follow: bool = False,
        tail: int | None = None,
    ) -> ClosableIterator[OutputLine]:
        """Yield the output of a run's tasks. A line's `replica` is job and task: `shards.7`."""
        return self._loop.each(self._inner.logs(name, task, run=run, follow=follow, tail=tail))

    def fetch(
        self,
        name: str | JobChange,
        to: str | os.PathLike[str],
        task: int | None = None,
        *,
        run: int | None = None,
        checkpoint: bool = False,
        partial: bool = False,
    ) -> Sequence[int]:
        """Download the `outputs` of a run into `to/INDEX/`; return the tasks that have some."""
        return self._loop.run(
            self._inner.fetch(name, to, task, run=run, checkpoint=checkpoint, partial=partial)
        )

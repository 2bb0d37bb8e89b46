"""Jobs of a cluster: declare them, wait for their runs, read what their tasks write."""

import os
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

from zlayer_native._public import public
from zlayer_native.client.connection.cluster_backend import ClusterBackend
from zlayer_native.client.connection.service_output import OutputLine, read_task_lines
from zlayer_native.client.connection.workloads import applied, list_all_jobs
from zlayer_native.client.following.waits import Late, first, job_states
from zlayer_native.errors import InvalidRequest, JobFailed, JobTimeout, Refused
from zlayer_native.model.jobs import runs, task_ranges
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.removal import OVERTAKEN, removals
from zlayer_native.model.jobs.task_selection import only_text
from zlayer_native.model.output.run_reader import RunOutputReader
from zlayer_native.model.scalars.arguments import Duration, optional_seconds, wrong_type
from zlayer_native.model.views.applied import Applied
from zlayer_native.model.views.jobs import JobChange, JobSummary, JobView
from zlayer_native.model.views.services import PlacementReason
from zlayer_native.system.log import get_logger
from zlayer_native.system.process_bound import ProcessBound
lazy from zlayer_native.client.generated import documents
lazy from zlayer_native.client.inside.copying import INCOMPLETE
lazy from zlayer_native.client.inside.outputs import fetch

_log = get_logger("zlayer_native.cluster.jobs.access")


@public
class ClusterJobs(ProcessBound):
    """The cluster's jobs. Usable on any server, not only the leader.

    Every method raises `NoLeader` while there is no leader. A method that takes a job name can
    raise `JobNotFound`, or `InvalidRequest` for a run that is not retained. A change raises
    `OutcomeUnknown` when it may have been made.

    With `connect`, a name may be that of another project, such as `vision/train`. A result then
    has the same `name`, so that it can be passed on.
    """

    def __init__(self, core: ClusterBackend) -> None:
        self._backend = core

    def _describe(self) -> str:
        return self._backend.state

    async def apply(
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
        """Create or update a job, and start a run unless it has a schedule.

        Reapplying the same declaration starts no run; use `trigger` for that. A changed one cancels
        the runs that have not started: the result has them in `cancelled`, and a warning is logged.
        A local `artifact` is packed and uploaded first; warnings about its files are logged, and
        are in `notes`.

        Args:
            job: a `Job`, its equivalent as plain data, or the path of a file with one job.
            dry_run: change nothing; the result shows what would happen.
            if_revision: required current revision; 0 means that the job must not exist yet.
            force: let a changed job cancel queued runs of other owners.
            only: start a run of just these tasks: `"failed"`, some indexes, or a text such as
                `"166,180-186"`. The results of the others carry over from the newest run.
            pull: look up the image's tag, also with `pull: once`.
            accept_volumes: names of volumes that may start empty after a rename, or get the data
                of another service.

        Raises:
            ConfigError: the declaration is invalid; the message has a line for each problem.
            InvalidRequest: its schedule or `only` is not valid, or a service has the same name.
            NotOwner: it would cancel another owner's run, and `force` is not set.
            RevisionMismatch: the job has a different revision.
            ArtifactError: its artifact could not be stored on a majority of the servers.
        """
        tasks = None if only is None else only_text(only)
        change = JobChange.of(
            await applied(
                self._backend,
                Job,
                job,
                dry_run,
                if_revision,
                force=force,
                only=tasks,
                pull=pull,
                accept_volumes=accept_volumes,
            )
        )
        if change.cancelled and not dry_run:
            _log.warning(
                "a new version cancelled queued runs", job=change.name, runs=[*change.cancelled]
            )
        return change

    async def trigger(self, name: str) -> JobChange:
        """Start another run of a job."""
        return await self._change(name, "trigger")

    async def cancel(
        self,
        name: str,
        run: int | None = None,
        *,
        force: bool = False,
        now: bool = False,
        tasks: str | Iterable[int] | None = None,
    ) -> JobChange:
        """Cancel a run, or by default all unfinished runs, and stop their tasks.

        Outside the project `default`, another owner's run raises `NotOwner` unless `force` is set.
        `now` kills the tasks without waiting for `stop.timeout`, even if they are already stopping.
        With `tasks`, such as `[3, 5]` or `"3,5-7"`, only these tasks of the run are cancelled, by
        default of the newest run. That raises `InvalidRequest` for a gang.
        """
        fields: dict[str, Any] = {"now": True} if now else {}
        if tasks is not None:
            fields["tasks"] = task_ranges.checked(tasks)
        return await self._change(name, "cancel", run=run, force=force, **fields)

    async def requeue(
        self,
        name: str,
        run: int | None = None,
        *,
        force: bool = False,
        tasks: str | Iterable[int] | None = None,
    ) -> JobChange:
        """Stop the running tasks of a run, by default the newest, and start them again.

        This uses no retry. A gang starts again as a whole. `force` and `tasks` are as for `cancel`.

        Raises:
            InvalidRequest: none of the tasks is running.
        """
        chosen = None if tasks is None else task_ranges.checked(tasks)
        return await self._change(name, "requeue", run=run, force=force, tasks=chosen)

    async def retry(self, name: str, run: int | None = None) -> JobChange:
        """Retry the tasks that did not succeed in a run, by default the newest run.

        They start with their checkpoints. The runs of other jobs that were cancelled for this one
        are queued again, and the result has them in `revived`.
        """
        return await self._change(name, "retry", run=run)

    async def remove(self, name: str, *, force: bool = False) -> JobChange:
        """Stop all tasks of a job, then delete it and its runs. `force` is as for `cancel`."""
        return await self._change(name, "remove", force=force)

    async def remove_many(
        self,
        names: Iterable[str] | None = None,
        *,
        owner: str | None = None,
        ended: bool = False,
        force: bool = False,
    ) -> Sequence[JobChange]:
        """Remove the jobs that meet all the given conditions; return a change for each.

        If one can't be removed, the others still are, and the first refusal is then raised.

        Args:
            names: only these jobs; by default, any of the project.
            owner: only those whose newest run belongs to the token with this name.
            ended: only those that have no unfinished run and no schedule.
            force: as for `cancel`.

        Raises:
            InvalidRequest: no condition is given.
            JobNotFound: one of `names` does not exist; nothing was removed.
        """
        if isinstance(names, str) or owner == "" or (names is None and not (owner or ended)):
            message = "expected a list of names, a token's name as owner, or ended=True"
            raise InvalidRequest(message, code="invalid")
        jobs: list[documents.JobSummary] = (
            await list_all_jobs(self._backend, False) if names is None else []
        )
        for name in dict.fromkeys(names or ()):
            backend, (local_name,) = self._backend.locate(name)
            job = await backend.show("jobs", local_name, max_lanes=0)
            job["name"] = name
            jobs.append(job)
        changes = []
        refusals = []
        for name, condition in removals(jobs, owner, ended).items():
            try:
                changes.append(await self._change(name, "remove", force=force, **condition))
            except Refused as error:
                if error.code not in OVERTAKEN:
                    refusals.append(error)
        if refusals:
            raise refusals[0]
        return changes

    async def list(self, *, all_projects: bool = False) -> Sequence[JobSummary]:
        """Return the project's jobs, sorted by name.

        Args:
            all_projects: those of all projects that the caller may see. Outside `default`, their
                names are then `PROJECT..NAME`.
        """
        return [*map(JobSummary.of, await list_all_jobs(self._backend, all_projects))]

    async def get(self, name: str, run: int | None = None) -> JobView:
        """Return a job's declaration and runs, and one run's failures (default: the newest)."""
        backend, (local_name,) = self._backend.locate(name)
        return JobView.of(
            {**await backend.show("jobs", local_name, run=run, max_lanes=0), "name": name}
        )

    async def explain(self, name: str, run: int | None = None) -> Sequence[PlacementReason]:
        """Return, for each node, why no further task of a run is placed there."""
        backend, (local_name,) = self._backend.locate(name)
        job = await backend.show("jobs", local_name, run=run, max_lanes=0, why=True)
        return [
            PlacementReason(node["reason"], node["text"], node["node_id"], 1)
            for node in job["nodes"]
        ]

    async def wait(
        self, job: str | JobChange | Applied, timeout: Duration | None = None, *, check: bool = True
    ) -> JobView:
        """Wait until a run has ended; return the job. Survives a change of leader.

        Args:
            job: the result of a change, for its run; or a job's name, for its newest run.
            timeout: longest wait; None waits indefinitely.
            check: raise unless the run has succeeded.

        Raises:
            JobFailed: the run failed or was cancelled; the message has the causes.
            JobTimeout: the timeout expired; the run continues.
            InvalidRequest: the job has had no run.
        """
        timeout = optional_seconds(timeout, "timeout")
        name, run = _run_of(job, None, "job")
        # A new job's run can't have ended yet, so the first read may wait for a change. With a
        # timeout it must not wait, because the timeout's error reports the run's state.
        seen = job.revision if isinstance(job, JobChange) and job.is_new and run else None
        backend, (local_name,) = self._backend.locate(name)
        states = job_states(backend, local_name, run, timeout, seen if timeout is None else None)
        with backend.advising():
            try:
                found = await first(
                    states, lambda state: not state["run"] or runs.has_ended(state["run"])
                )
            except Late as late:
                last = cast("documents.JobShown | None", late.found)
                awaited = runs.progress(last["run"]) if last and last["run"] else late.trouble
                message = (
                    f"{name} did not finish within {timeout:g} s; the run continues: {awaited}"
                )
                raise JobTimeout(message) from None
            if (ended := found["run"]) is None:
                raise InvalidRequest(f"{name} has not run yet", code="invalid")
            if check and ended["state"] != "succeeded":
                lines = [
                    f"{name}: {runs.progress(ended)}",
                    *map(runs.failure_text, found["failures"]),
                ]
                raise JobFailed("\n".join(lines), run=ended["run"], state=ended["state"])
        return JobView.of({**found, "name": name})

    def logs(
        self,
        name: str | JobChange,
        task: int | None = None,
        *,
        run: int | None = None,
        follow: bool = False,
        tail: int | None = None,
    ) -> AsyncIterator[OutputLine]:
        """Yield the output of a run's tasks. A line's `replica` is job and task: `shards.7`.

        Args:
            name: name of the job, or the change that began a run.
            task: only the task with this index, with all its attempts.
            run: number of the run; by default the newest.
            follow: keep streaming until the run has ended, even across a change of leader.
            tail: of what was written so far, only so many last lines of each lane.

        Raises:
            InvalidRequest: the run has too many lanes to follow all at once; choose a `task`.
        """
        name, run = _run_of(name, run, "name")
        reader = RunOutputReader(follow=follow, run=run, task=task, tail=tail)
        backend, (local_name,) = self._backend.locate(name)
        return read_task_lines(backend, local_name, reader, follow=follow)

    async def fetch(
        self,
        name: str | JobChange,
        to: str | os.PathLike[str],
        task: int | None = None,
        *,
        run: int | None = None,
        checkpoint: bool = False,
        partial: bool = False,
    ) -> Sequence[int]:
        """Download the `outputs` of a run into `to/INDEX/`; return the tasks that have some.

        A task that has not succeeded replaces no local file. If it would, its files are written to
        `to/NAME.INDEX.failed/`. A warning is logged for that, and for each pattern without a match.

        Args:
            name: name of the job, or the change that began a run.
            to: a folder; it is created if necessary.
            task: only the outputs of this task, directly into `to`.
            run: number of the run; by default the newest.
            checkpoint: download the tasks' checkpoints instead.
            partial: accept that tasks have not succeeded, and that `to` has other runs' results.

        Raises:
            Refused: no outputs are stored, or they can't be written. With the code `incomplete`,
                they were written, but the run or the task has not succeeded.
        """
        name, run = _run_of(name, run, "name")
        backend, (local_name,) = self._backend.locate(name)
        with backend.advising():
            fetched = await fetch(
                backend, local_name, Path(to), task, run, checkpoint=checkpoint, partial=partial
            )
        for warning in fetched.warnings:
            _log.warning(warning)
        if fetched.incomplete:
            error = Refused(f"{name}: {fetched.incomplete}", code=INCOMPLETE)
            error.add_note("the stored outputs were written; pass partial=True to accept them")
            raise error
        return fetched.tasks

    async def _change(self, name: str, verb: str, **body: Any) -> JobChange:
        backend, (local_name,) = self._backend.locate(name)
        return JobChange.of(
            {**await backend.change("jobs", local_name, verb, **body), "name": name}
        )


def _run_of(
    job: str | JobChange | Applied, run: int | None, parameter: str
) -> tuple[str, int | None]:
    if isinstance(job, str):
        return job, run
    if not hasattr(job, "run"):
        raise wrong_type(parameter, "a name, or the result of a change", job)
    return job.name, run or job.run

"""`zlayerd job`: programs that run until they have succeeded."""

import enum
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from zlayer_native.cli import options, output, projects, suggestions
from zlayer_native.cli.output import Format, watching
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs.job import display, outcome, waiting
from zlayer_native.cli.verbs.job.cancelling import cancel
from zlayer_native.cli.verbs.job.change import apply, retry, trigger
from zlayer_native.cli.verbs.job.logs import logs
from zlayer_native.cli.verbs.job.lookup import (
    Name,
    Run,
    Task,
    WaitTimeout,
    job_and_task,
    time_limit,
)
from zlayer_native.cli.verbs.job.removing import remove
from zlayer_native.cli.verbs.job.requeuing import requeue
from zlayer_native.client.following.read_backend import run_of
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.paging import list_jobs
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.following import backend_of, complete
lazy from zlayer_native.client.generated.documents import JobShown, JobsListed, RunSummary
lazy from zlayer_native.client.inside.outputs import fetch

app = options.new_app("Run jobs: single tasks, arrays, gangs and schedules.", group=True)

#: A limit that is greater than the number of lanes (replicas) that any run can have.
_ALL_LANES = 10_000


class JobState(enum.StrEnum):
    """State of a run; `scheduled` is that of a job without one."""

    QUEUED = "queued"
    RUNNING = "running"
    CANCELLING = "cancelling"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    CANCELLED = "cancelled"
    SCHEDULED = "scheduled"


app.command()(apply)


@app.command("ls")
def list_command(
    remote: Remote,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="[NAME]",
            autocompletion=suggestions.jobs,
            help="List the runs of this job instead.",
        ),
    ] = None,
    owner: Annotated[
        str | None, typer.Option(metavar="NAME", help="Only those of the token with this name.")
    ] = None,
    state: Annotated[
        list[JobState] | None, typer.Option(help="Only those in this state; can be repeated.")
    ] = None,
    active: Annotated[
        bool, typer.Option("--active", help="Only those that have not ended.")
    ] = False,
    limit: Annotated[
        int | None,
        typer.Option(
            metavar="N", min=1, help="Maximum number of jobs or runs to list; all by default."
        ),
    ] = None,
    all_projects: projects.AllProjects = False,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List jobs with their newest run, or the runs of one job.

    Examples:
        zlayerd job ls --watch
        zlayerd job ls --owner ada --state failed -A
        zlayerd job ls nightly
    """
    if name is not None and all_projects:
        raise typer.BadParameter("-A lists jobs, not the runs of one: write PROJECT/NAME instead")
    is_filtered = bool(owner is not None or state or active)

    def is_wanted(by: str | None, run: RunSummary | None, is_active: bool) -> bool:
        has_state = not state or (run["state"] if run else JobState.SCHEDULED) in state
        return has_state and owner in (None, by) and (is_active or not active)

    def fetch_jobs() -> JobsListed:
        page = list_jobs(api, None if is_filtered else limit, all_projects)
        jobs = [
            job
            for job in page["items"]
            if is_wanted(job.get("owner"), job["run"], job["active_runs"] > 0)
        ]
        return {**page, "items": jobs[:limit]}

    def fetch_runs(name: str) -> dict[str, object]:
        job = api.jobs_show(name, max_lanes=0)
        runs = [run for run in job["runs"] if is_wanted(run["by"], run, not run["ended_ms"])]
        return {"items": runs[:limit], "revision": job["revision"]}

    with remote.connect(all_projects=all_projects) as api:
        fetch: Callable[[], Any] = fetch_jobs if name is None else partial(fetch_runs, name)
        listing: Listing[Any] = display.RUNS
        if name is None:
            listing = projects.across(display.JOBS, api, all_projects)
        if is_filtered:
            listing = replace(listing, empty="nothing matches these filters")
        watching.show(api, watch, output_format, fetch, partial(listing.show, output_format))


@app.command()
def ps(
    remote: Remote,
    name: Name,
    task: Task = None,
    run: Run = None,
    why: Annotated[
        bool,
        typer.Option("--why", help="Explain for each node why no more tasks are placed there."),
    ] = False,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Show a run: its failures grouped by cause, its running tasks, and why others wait.

    -o yaml also shows the job's definition, including all defaults.

    Examples:
        zlayerd job ps shards
        zlayerd job ps shards 7 --run 2
    """
    lanes = None if output_format is Format.TABLE else _ALL_LANES

    def show(job: JobShown) -> None:
        output.show(output_format, job, [name], partial(display.draw_run, job))

    with remote.connect() as api:
        name, task = job_and_task(api, name, task)
        fetch = partial(api.jobs_show, name, run=run, task=task, max_lanes=lanes, why=why)
        watching.show(api, watch, output_format, fetch, show)


@app.command()
def wait(
    remote: Remote,
    name: Name,
    run: Run = None,
    timeout: WaitTimeout = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Wait until a run has ended, and show its progress.

    The exit code is 0 if it succeeded, 3 if it failed or was cancelled, and 1 on timeout. Ctrl-C
    ends the wait, not the run.

    Example:
        zlayerd job wait shards --timeout 2h
    """
    limit = time_limit(timeout)
    with remote.connect() as api:
        job = waiting.wait_for_end(api, name, run, limit)
        output.show(output_format, job, [name], lambda _: None)
        if not outcome.report(api, job):
            raise typer.Exit(exits.DEGRADED)


@app.command()
def get(
    remote: Remote,
    name: Name,
    task: Annotated[
        int | None,
        typer.Argument(metavar="[INDEX]", min=0, help="Only this task, directly into the folder."),
    ] = None,
    to: Annotated[Path, options.folder("Folder to write to; it is created if necessary.")] = Path(),
    run: Run = None,
    checkpoint: Annotated[
        bool, typer.Option("--checkpoint", help="Download their checkpoints instead.")
    ] = False,
    partial: Annotated[
        bool,
        typer.Option(
            "--partial",
            help="Accept tasks that have not succeeded, and other runs' results in the folder.",
        ),
    ] = False,
) -> None:
    """Download the outputs of a run's tasks, each into a folder named by its index.

    Files of the same name are replaced, but not with a file of the artifact that the task did not
    change. The exit code is 3 if some tasks have not succeeded, or not yet. The outputs of such a
    task are written too, but to NAME.INDEX.failed/ if they would replace local files.

    Examples:
        zlayerd job get sweep --to results/
        zlayerd job get train.0
    """
    with remote.connect() as api:
        name, task = job_and_task(api, name, task)
        backend = backend_of(api)
        fetched = complete(
            fetch(backend, name, to, task, run, checkpoint=checkpoint, partial=partial)
        )
    job, tasks, warnings, incomplete = fetched
    for warning in warnings:
        output.note(warning)
    where = to if task is not None else to / ("INDEX" if tasks[1:] else str(tasks[0]))
    count = f"{len(tasks)} task{'s' * (len(tasks) != 1)}"
    if len({item["by"] for item in job["runs"]} - {""}) > 1:
        fetched_run = run_of(job)
        count += f" of run {fetched_run['run']}, by {fetched_run['by'] or 'the schedule'},"
    subject = "checkpoint" + ("s" if len(tasks) != 1 else "") if checkpoint else "outputs"
    output.note(f"{name}: wrote the {subject} of {count} to {where}/")
    if incomplete:
        output.note(f"{name}: {incomplete}")
        raise typer.Exit(exits.DEGRADED)


for _verb in (logs, cancel, requeue, retry, trigger):
    app.command()(_verb)
app.command("rm")(remove)

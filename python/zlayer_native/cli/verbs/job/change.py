"""`zlayerd job apply`, `trigger` and `retry`."""

from typing import Annotated, cast

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.job import display, waiting
from zlayer_native.cli.verbs.job.lookup import (
    Name,
    Run,
    Wait,
    WaitTimeout,
    run_field,
    time_limit,
)
from zlayer_native.cli.verbs.service.file import unsplit
from zlayer_native.client.http.client import Api
from zlayer_native.model.text import text
lazy from zlayer_native.cli.verbs.service.applying import apply_sequentially
lazy from zlayer_native.client.apply.applying import Outcome
lazy from zlayer_native.client.apply.parts import ApplyOptions, read_file_parts
lazy from zlayer_native.client.apply.pulling import pull_again
lazy from zlayer_native.client.generated.documents import JobChanged
lazy from zlayer_native.model.jobs.declaration import Job
lazy from zlayer_native.model.jobs.task_selection import only_text


def apply(
    remote: ChangingRemote,
    paths: options.FileArguments = None,
    file: Annotated[
        list[str] | None,
        typer.Option(
            "--file",
            "-f",
            metavar="FILE",
            callback=unsplit,
            help="YAML file with one or more jobs, or a directory of such files; - for standard"
            " input; repeatable.",
        ),
    ] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what would change, without changing anything.")
    ] = False,
    force: Annotated[
        bool, typer.Option("--force", help="Let a changed job cancel queued runs of other owners.")
    ] = False,
    only: Annotated[
        str | None,
        typer.Option(
            metavar="TASKS",
            help="Run just these tasks, such as 166,180-186, or `failed`. The results of the others"
            " carry over from the newest run.",
        ),
    ] = None,
    accept_volume: options.AcceptVolume = None,
    pull: options.Pull = False,
    wait: Wait = False,
    timeout: WaitTimeout = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Create or update the jobs in FILE, and start a run of each that has no schedule.

    An unchanged job runs again only if one that it needs has run; see `trigger`. A changed job
    cancels its runs that have not started, and says so. All are checked before any is changed.

    With --wait, each job starts after the one before it has succeeded. The exit code is 0 when all
    have succeeded, 3 if a run failed or was cancelled, and 1 on timeout.

    Examples:
        zlayerd job apply -f shards.yaml --wait
        zlayerd job apply -f shards.yaml --only failed
        zlayerd job apply -f nightly.yaml --dry-run
    """
    limit = time_limit(timeout)
    if dry_run and wait:
        raise typer.BadParameter("--dry-run can't be combined with --wait")
    apply_options = ApplyOptions(
        dry_run=dry_run,
        force=force,
        accept_volumes=accept_volume or (),
        only=None if only is None else only_text(only),
    )
    parts = read_file_parts(options.files(paths, file), Job)
    if pull:
        pull_again(parts)

    def follow_up(outcome: Outcome) -> None:
        job = cast("Job", outcome.part.workload)
        response = cast("JobChanged", outcome.answer)
        if not output.is_document(output_format):
            display.change(output_format, response, _apply_message(api, job, response, dry_run))
            if job.schedule is None and outcome.applied.action == "unchanged":
                output.note(
                    f"{job.name}: unchanged; `zlayerd job trigger {job.name}` runs it again"
                )
        if wait and response["run"] is not None:
            waiting.wait_for_success(api, job.name, response["run"], limit, response["notes"])

    with remote.connect() as api:
        apply_sequentially(api, parts, apply_options, output_format, follow_up)


def _apply_message(api: Api, job: Job, response: JobChanged, dry_run: bool) -> str:
    new_mark = " (new)" if response["is_new"] else ""
    would = "would be " if dry_run else ""
    message = f"{job.name}{new_mark}: {would}version {response['version']}"
    if response["run"] is not None:
        return f"{message}, run {response['run']}, {job.count} task{'s' * (job.count != 1)}"
    if dry_run:
        return f"{message}, on a schedule"
    next_ms = api.jobs_show(job.name, max_lanes=0)["next_run_ms"]
    return f"{message}, next run at {text.local_time(next_ms)} ({text.until(next_ms)})"


def trigger(
    remote: ChangingRemote,
    name: Name,
    wait: Wait = False,
    timeout: WaitTimeout = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Start another run of a job now, whether it has a schedule or not.

    Example:
        zlayerd job trigger nightly --wait
    """
    limit = time_limit(timeout)
    with remote.connect() as api:
        response = api.jobs_trigger(name)
        display.change(output_format, response, f"{name}: run {response['run']} added")
        if wait:
            waiting.wait_for_success(api, name, response["run"], limit, response["notes"])


def retry(
    remote: ChangingRemote,
    name: Name,
    run: Run = None,
    wait: Wait = False,
    timeout: WaitTimeout = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Run the failed and cancelled tasks of a run again. Successful tasks are skipped.

    The tasks keep their code, and start with their checkpoints; for corrected code, use
    `job apply --only failed` or `run --only failed`. The runs of other jobs that were cancelled for
    this one are queued again.

    Example:
        zlayerd job retry shards --wait
    """
    limit = time_limit(timeout)
    with remote.connect() as api:
        response = api.jobs_retry(name, run_field(run))
        display.change(output_format, response, f"{name}: run {response['run']} continues")
        output.note(
            f"{name}: a retry runs the same code. For corrected code, repeat your `job apply` or"
            f" `run --name {name}` with --only failed, placed before any `--`"
        )
        if wait:
            waiting.wait_for_success(api, name, response["run"], limit, response["notes"])

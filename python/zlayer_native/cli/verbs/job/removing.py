"""`zlayerd job rm`."""

from typing import Annotated, cast

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.output import Format
from zlayer_native.cli.output.confirm import check_can_ask, confirm
from zlayer_native.cli.verbs.job import display, waiting
from zlayer_native.cli.verbs.job.lookup import Force, Names, WaitTimeout, time_limit
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paging import list_jobs
from zlayer_native.errors import ApiError
from zlayer_native.model.jobs.removal import OVERTAKEN, removals
lazy from zlayer_native.client.generated.documents import JobSummary

#: Maximum number of jobs that the confirmation prompt lists.
_NAMED_MAX = 5


def remove(
    remote: ChangingRemote,
    name: Names = None,
    owner: Annotated[
        str | None,
        typer.Option(
            metavar="TOKEN", help="Only jobs whose newest run belongs to the token with this name."
        ),
    ] = None,
    ended: Annotated[
        bool, typer.Option("--ended", help="Only jobs with no unfinished run and no schedule.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
    wait: Annotated[
        bool,
        typer.Option("--wait", help="Wait until the tasks have stopped and the jobs are gone."),
    ] = False,
    force: Force = False,
    timeout: WaitTimeout = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Stop all tasks of jobs, then delete the jobs, their schedules and their runs.

    Without NAME, --owner and --ended choose among all jobs of the project. If one can't be removed,
    the others still are, and the command then fails.

    Examples:
        zlayerd job rm shards --yes --wait
        zlayerd job rm prep train
        zlayerd job rm --ended --owner ada --project lab
    """
    names = [*dict.fromkeys(name or ())]
    limit = time_limit(timeout)
    is_filtered = owner or ended
    if not (names or is_filtered) or owner == "":
        raise typer.BadParameter("expected the names of jobs, --ended, or --owner with a name")
    check_can_ask(yes)
    with remote.connect() as api:
        chosen: dict[str, dict[str, int]] = {job: {} for job in names}
        if is_filtered or not yes:
            jobs = _read(api, names)
            if not (chosen := removals(jobs, owner, ended)):
                output.note("no job of this project matches")
            elif not yes:
                confirm(_question([job for job in jobs if job["name"] in chosen]))
        removed = []
        errors = []
        for job, condition in chosen.items():
            try:
                answer = api.jobs_remove(job, force=force, if_revision=condition.get("if_revision"))
            except ApiError as error:
                if is_filtered and error.code in OVERTAKEN:
                    output.note(f"{job}: skipped, because it has changed meanwhile")
                    continue
                errors.append(error)
                # Any other error would also occur for the remaining jobs.
                if error.status not in (400, 403, 404, 409):
                    break
            else:
                display.change(output_format, answer, f"{job}: being removed")
                removed.append(job)
        for job in removed if wait else ():
            waiting.wait_until_gone(api, job, limit)
            output.note(f"{job}: removed")
        display.fail_with(errors)


def _read(api: Api, names: list[str]) -> list[JobSummary]:
    if names:
        return [
            cast("JobSummary", {**api.jobs_show(name, max_lanes=0), "name": name}) for name in names
        ]
    return list_jobs(api)["items"]


def _question(jobs: list[JobSummary]) -> str:
    named = ", ".join(job["name"] for job in jobs[:_NAMED_MAX]) + (
        ", ..." if len(jobs) > _NAMED_MAX else ""
    )
    subject, whose = (
        (f"{len(jobs)} jobs ({named})", "their") if jobs[1:] else (f"job {named}", "its")
    )
    if len(owners := sorted({job["owner"] for job in jobs if job.get("owner")})) > 1:
        subject += f" of {len(owners)} owners ({', '.join(owners[:_NAMED_MAX])})"
    active = sum(job["active_runs"] for job in jobs)
    return f"Remove {subject}{f' and cancel {active} of {whose} runs' * bool(active)}?"

"""`zlayerd job cancel`."""

from collections.abc import Iterator, Sequence
from typing import Annotated, NamedTuple

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.job import display, waiting
from zlayer_native.cli.verbs.job.lookup import (
    Force,
    Names,
    Tasks,
    WaitTimeout,
    tasks_field,
    time_limit,
)
from zlayer_native.client.following.read_backend import run_of
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paging import read_queue
from zlayer_native.errors import ApiError
from zlayer_native.model.scalars.projects import DEFAULT
lazy from zlayer_native.client.generated.documents import JobChanged, RunSummary, RunToCancel


class _Target(NamedTuple):
    """A run of a job, or without a number all its unfinished runs."""

    name: str
    run: int | None


def cancel(
    remote: ChangingRemote,
    name: Names = None,
    run: Annotated[
        int | None,
        typer.Option(metavar="N", min=1, help="Number of the run; all unfinished runs by default."),
    ] = None,
    task: Tasks = None,
    owner: Annotated[
        str | None,
        typer.Option(
            metavar="TOKEN",
            help="Only the runs of the token with this name; without NAME, all in the project.",
        ),
    ] = None,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until the tasks have stopped.")
    ] = False,
    now: Annotated[
        bool,
        typer.Option(
            "--now",
            help="Kill the tasks without waiting for stop.timeout, even if they are already"
            " stopping.",
        ),
    ] = False,
    force: Force = False,
    timeout: WaitTimeout = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Cancel runs of jobs, and stop their tasks. The jobs and their schedules are kept.

    If one can't be cancelled, the others still are, and the command then fails. With --task, the
    rest of the run goes on; that is the newest run unless --run names another.

    Examples:
        zlayerd job cancel shards --wait
        zlayerd job cancel shards --task 3,5-7
        zlayerd job cancel prep train --now
        zlayerd job cancel --owner ada --project lab
    """
    names = [*dict.fromkeys(name or ())]
    limit = time_limit(timeout)
    if not (names or owner) or owner == "":
        raise typer.BadParameter("expected the names of jobs, or --owner with a token's name")
    if run is not None and (len(names) != 1 or owner):
        raise typer.BadParameter("--run goes with one NAME, and without --owner")
    if (tasks := tasks_field(task)) and (len(names) != 1 or owner or wait):
        raise typer.BadParameter("--task goes with one NAME, and without --owner and --wait")
    with remote.connect() as api:
        if tasks:
            body = _body(run, now)
            body["tasks"] = tasks["tasks"]
            _cancel_tasks(api, names[0], body, output_format, force=force)
            return
        targets = (
            [*_unfinished_runs_of(api, owner, names)]
            if owner
            else [_Target(item, run) for item in names]
        )
        stopping: list[_Target] = []
        errors: list[ApiError] = []
        for target in targets:
            try:
                stopping += _cancel(api, target, output_format, force=force, now=now)
            except ApiError as error:
                errors.append(error)
        for job, number in stopping if wait else ():
            output.note(f"{job}: {_wait_and_describe(api, job, number, limit)}")
    display.fail_with(errors)


def _body(run: int | None, now: bool) -> RunToCancel:
    body: RunToCancel = {} if run is None else {"run": run}
    if now:
        body["now"] = True
    return body


def _wait_and_describe(api: Api, name: str, run: int | None, limit: float) -> str:
    """Wait for a run to end, and describe the result. The job may be removed meanwhile."""
    try:
        ended = run_of(waiting.wait_for_end(api, name, run, limit))
    except ApiError as error:
        if error.code != "job_not_found":
            raise
        return "removed"
    return f"run {ended['run']} {ended['state']}"


def _unfinished_runs_of(api: Api, owner: str, names: list[str]) -> Iterator[_Target]:
    """Yield an owner's unfinished runs. Those that wait come first, so that they never start."""
    for name in names:  # A mistyped name is an error, not a job without runs.
        api.jobs_show(name, max_lanes=0)
    queue = read_queue(api, owner=owner)
    # Without a project, the queue covers all that the token may see.
    project = queue["projects"][0]["project"] if len(queue["projects"]) == 1 else DEFAULT
    runs = [run for run in queue["items"] if run["run"] and (not names or run["name"] in names)]
    if others := sorted({run["project"] for run in runs} - {project}):
        output.note(f"{owner} also has runs in {', '.join(others)}: choose one with --project")
    if not (runs := [run for run in runs if run["project"] == project]):
        output.note(f"{owner} has no run to cancel in the project {project}")
    for run in sorted(reversed(runs), key=lambda run: bool(run["running"])):
        yield _Target(run["name"], run["run"])


def _cancel(
    api: Api, target: _Target, output_format: Format, *, force: bool, now: bool
) -> list[_Target]:
    """Cancel, and return the runs whose tasks have yet to stop."""
    name, run = target
    try:
        response = api.jobs_cancel(name, _body(run, now), force=force)
    except ApiError as error:
        if error.code == "not_owner" and run is None:
            error.add_note(f"--run N cancels only one; `zlayerd job ls {name}` shows the owners")
        job, _, task = name.rpartition(".")
        if error.code == "job_not_found" and job and task.isdecimal():
            error.add_note(f"`zlayerd job cancel {job} --task {task}` cancels one task")
        raise
    try:
        kept = api.jobs_show(name, max_lanes=0)["runs"]
    except ApiError as error:
        if error.code != "job_not_found":
            raise
        display.change(
            output_format, response, f"{name}: removed"
        )  # Its removal had waited for the tasks.
        return []
    display.change(output_format, response, f"{name}: {_describe_cancellation(response, kept)}")
    numbers = (item["run"] for item in kept if item["state"] == "cancelling")
    return [_Target(name, number) for number in numbers if run in (None, number)]


def _cancel_tasks(
    api: Api, name: str, body: RunToCancel, output_format: Format, *, force: bool
) -> None:
    response = api.jobs_cancel(name, body, force=force)
    summary = f"cancelled tasks {body['tasks']} of run {response['run']}, unless they had ended"
    display.change(output_format, response, f"{name}: {summary}")


def _describe_cancellation(response: JobChanged, kept: list[RunSummary]) -> str:
    meant: Sequence[int | None]
    meant = response.get("cancelled") or [response["run"]]
    states: dict[int | None, str] = {
        item["run"]: item["state"] for item in reversed(kept) if item["run"] in meant
    }
    if (state := states.get(response["run"])) in ("succeeded", "failed"):
        return f"no run to cancel: run {response['run']} has already {state}"
    return ", ".join(f"run {run} {state}" for run, state in states.items()) or "no run to cancel"

"""The arguments and lookups that the job commands share."""

import re
from typing import Annotated

import typer

from zlayer_native.cli import options, suggestions
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
from zlayer_native.model.jobs import task_ranges
lazy from zlayer_native.client.generated.documents import ChosenRun, ChosenTasks

Name = Annotated[
    str, typer.Argument(metavar="NAME", autocompletion=suggestions.jobs, help="Name of the job.")
]
Names = Annotated[
    list[str] | None,
    typer.Argument(metavar="[NAME]...", autocompletion=suggestions.jobs, help="Names of the jobs."),
]
Force = Annotated[
    bool, typer.Option("--force", help="Proceed even if this affects the runs of other owners.")
]
Run = Annotated[
    int | None,
    typer.Option("--run", metavar="N", min=1, help="Number of the run; the newest by default."),
]
Task = Annotated[
    int | None, typer.Argument(metavar="[INDEX]", min=0, help="Show only the task with this index.")
]
Tasks = Annotated[
    list[str] | None,
    typer.Option("--task", metavar="INDEXES", help="Only these tasks, such as 3,5-7; repeatable."),
]
Wait = Annotated[bool, typer.Option("--wait", help="Wait until the run has ended.")]
WaitTimeout = Annotated[
    str | None,
    typer.Option(
        "--timeout",
        metavar="DURATION",
        help="Time limit for the wait; the run continues afterwards. No limit by default.",
    ),
]


def job_and_task(api: Api, name: str, task: int | None) -> tuple[str, int | None]:
    """Read `sweep.7` as task 7 of `sweep`, unless a job has exactly that name."""
    if task is None and (parts := re.fullmatch(r"(.+)\.([0-9]{1,9})", name)):
        try:
            api.jobs_show(name, max_lanes=0)
        except ApiError as error:
            if error.code != "job_not_found":
                raise
            return parts[1], int(parts[2])
    return name, task


def tasks_field(task: list[str] | None) -> ChosenTasks:
    """Return the field of a request for `--task`; nothing if it was not given."""
    if not task:
        return {}
    if not re.fullmatch(task_ranges.PATTERN, text := ",".join(task)):
        message = f"expected {task_ranges.EXPECTED}, got {text[:80]!r}"
        raise typer.BadParameter(message, param_hint="--task")
    return {"tasks": text}


def time_limit(timeout: str | None) -> float:
    """Return the seconds of `--timeout`; infinity if it was not given."""
    return float("inf") if timeout is None else options.seconds(timeout, "--timeout")


def run_field(run: int | None) -> ChosenRun:
    """Return the request body for `--run`; empty if it was not given."""
    return {} if run is None else {"run": run}

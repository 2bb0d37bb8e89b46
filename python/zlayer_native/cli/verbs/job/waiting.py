"""The wait for the end of a run, with a progress bar on a terminal."""

import contextlib
import os
import sys
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import cast

import typer
lazy from rich import progress
lazy from rich.console import Console

from zlayer_native.cli import output
from zlayer_native.cli.output.failures import FailureReport, note_reasons
from zlayer_native.cli.verbs.job import outcome
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
from zlayer_native.model.jobs import runs
from zlayer_native.model.text import text
from zlayer_native.model.views.verdicts import verdict_of
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.following import backend_of, each
lazy from zlayer_native.client.following.waits import Late, job_states
lazy from zlayer_native.client.generated.documents import JobShown, RunSummary

#: Seconds between progress lines without a terminal, to keep CI logs short.
_LINE_SECS = 10.0


def wait_for_success(
    api: Api, name: str, run: int | None, timeout: float, known: Iterable[str] = ()
) -> JobShown:
    """Wait until a run has ended, say how on standard error, and return the job.

    Raises:
        typer.Exit: with code 3, the run failed or was cancelled.
        ApiError: as `wait_for_end`.
    """
    job = wait_for_end(api, name, run, timeout, known)
    if not outcome.report(api, job):
        raise typer.Exit(exits.DEGRADED)
    return job


def wait_for_end(
    api: Api, name: str, run: int | None, timeout: float, known: Iterable[str] = ()
) -> JobShown:
    """Wait until a run, by default the newest, has ended; return the job.

    It prints the notes of the run, except those in `known`.

    Raises:
        ApiError: it takes longer than `timeout` seconds, or the job has had no run.
    """
    noted = {*known}
    with _progress(name) as show, contextlib.closing(states(api, name, run, timeout)) as jobs:
        while True:
            job = next(jobs)
            if job["run"] is None:
                hint = f"`zlayerd job trigger {name} --wait` starts one"
                raise ApiError(f"{name} has not run yet", code="no_run", hint=hint)
            for note in set(job["run"].get("notes", ())) - noted:
                noted.add(note)
                output.note(f"{name}: {note}")
            if runs.has_ended(job["run"]):
                return job
            show(job["run"])


def states(
    api: Api, name: str, run: int | None, timeout: float, **query: int
) -> Generator[JobShown]:
    """Yield a job now and after each change; after `timeout`, raise `ApiError`."""
    try:
        yield from each(job_states(backend_of(api), name, run, timeout, **query))
    except Late as late:
        prefix = f"timed out after {text.span(timeout * 1000)} waiting for {name}: "
        job = cast("JobShown | None", late.found)
        if job and not job["removing"]:
            raise outcome.unfinished(api, job, prefix).as_timeout() from None
        state = "its tasks are stopping" if job else late.trouble
        hint = f"`zlayerd job ps {name}` shows its tasks"
        raise FailureReport(prefix + state, hint=hint).as_timeout() from None


def wait_until_gone(api: Api, name: str, timeout: float) -> None:
    """Wait until a job that is being removed has no task left, and is forgotten.

    Raises:
        ApiError: it takes longer than `timeout` seconds.
    """
    try:
        with contextlib.closing(states(api, name, None, timeout)) as jobs:
            # A job that is not being removed is a new one with the same name.
            next(job for job in jobs if not job["removing"])
    except ApiError as error:
        if error.code != "job_not_found":
            raise


def _time_left(run: RunSummary) -> str:
    return "" if run["left_ms"] is None else f", {text.span(run['left_ms'])} left"


@contextlib.contextmanager
def _progress(name: str) -> Iterator[Callable[[RunSummary], None]]:
    """Provide a function that shows a run: as a bar on a terminal, otherwise as a few lines."""
    if not sys.stderr.isatty() or os.environ.get("TERM") == "dumb":
        yield _Lines(name).show
        return
    bar = progress.Progress(
        progress.TextColumn(name, markup=False),
        progress.BarColumn(bar_width=20),
        progress.TextColumn("{task.description}", markup=False),
        console=Console(stderr=True),
        transient=True,
    )
    task = bar.add_task("", total=None)

    def show(run: RunSummary) -> None:
        is_plain = run["state"] == "running" and not run["message"]
        message = text.plain((runs.counts if is_plain else runs.progress)(run) + _time_left(run))
        done = run["succeeded"] + run["failed"]
        bar.update(task, total=run["count"], completed=done, description=message)

    with bar:
        yield show


def _state_of(run: RunSummary) -> str:
    return f"{run['state']} {verdict_of(run)['health']}"


class _Lines:
    """Progress for a log: a line when the run's state changes, and now and then for its tasks."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._state = ""
        self._told = ""
        self._told_at = 0.0

    def show(self, run: RunSummary) -> None:
        message = runs.progress(run)
        now = time.monotonic()
        is_due = (state := _state_of(run)) != self._state or now - self._told_at >= _LINE_SECS
        if is_due and message != self._told:
            self._state = state
            self._told = message
            self._told_at = now
            note_reasons(f"{self._name}: {message}{_time_left(run)}")

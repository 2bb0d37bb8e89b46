"""The wait for the end of a run, with a progress bar on a terminal."""

from __future__ import annotations

import contextlib
import os
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import typer

from zlayer_native.api_client.client import Api
from zlayer_native.api_client.patient_reader import PatientReader
from zlayer_native.cli import output
from zlayer_native.cli.verbs.job.display import duration_ms
from zlayer_native.cli.verbs.job.lookup import given, path_of
from zlayer_native.errors import ApiError
from zlayer_native.jobs import runs
from zlayer_native.process import exits, text

#: Seconds between two tries while no server answers.
RETRY_SECS = 0.2
#: Seconds between two lines of progress where there is no terminal. Chosen: a short CI log.
_LINE_SECS = 10.0
#: Longest wait of one request. Why a run waits may change without a new revision.
_WAIT_MS = 2000


def wait_for_success(api: Api, name: str, run: int | None, timeout: float) -> dict[str, Any]:
    """Wait until a run has ended, say how on standard error, and return the job.

    Raises:
        typer.Exit: with code 3, the run failed or was cancelled.
        ApiError: as `wait_for_end`.
    """
    job = wait_for_end(api, name, run, timeout)
    if not report(job):
        raise typer.Exit(exits.DEGRADED)
    return job


def wait_for_end(api: Api, name: str, run: int | None, timeout: float) -> dict[str, Any]:
    """Wait until a run, by default the newest, has ended; return the job.

    Raises:
        ApiError: it takes longer than `timeout` seconds, or the job has had no run.
    """
    reader, deadline = PatientReader(api), time.monotonic() + timeout
    revision = wait_ms = 0
    noted: set[str] = set()
    with _progress(name) as show:
        while True:
            query = given(run=run, after_revision=revision, wait_ms=wait_ms, max_lanes=0)
            job = reader.get(path_of(name), query, within=deadline - time.monotonic() + 1)
            if job is not None:
                if job["run"] is None:
                    hint = f"`zlayerd job trigger {name} --wait` starts one"
                    raise ApiError(f"{name} has not run yet", code="no_run", hint=hint)
                for told in set(job["run"].get("notes", ())) - noted:
                    noted.add(told)
                    output.note(f"{name}: {told}")
                if runs.has_ended(job["run"]):
                    return job
                run, revision = job["run"]["run"], job["revision"]
                show(job["run"])
            if time.monotonic() >= deadline:
                raise _late(name, timeout, runs.progress(job["run"]) if job else reader.trouble)
            time.sleep(runs.pause(job["run"]) if job else RETRY_SECS)
            wait_ms = int(max(0, min(_WAIT_MS, (deadline - time.monotonic()) * 1000)))


def wait_until_gone(api: Api, name: str, timeout: float) -> None:
    """Wait until a job that is being removed has no task left, and is forgotten.

    Raises:
        ApiError: it takes longer than `timeout` seconds.
    """
    reader, deadline, revision = PatientReader(api), time.monotonic() + timeout, 0
    while time.monotonic() < deadline:
        query = {"after_revision": revision, "wait_ms": _WAIT_MS, "max_lanes": 0}
        try:
            job = reader.get(path_of(name), query)
        except ApiError as error:
            if error.code != "job_not_found":
                raise
            return
        if job is None:
            time.sleep(RETRY_SECS)
        elif job["removing"]:
            revision = job["revision"]
        else:
            return  # A new job has its name.
    raise _late(name, timeout, reader.trouble or "its tasks are stopping")


def report(job: Mapping[str, Any]) -> bool:
    """Say on standard error how a run ended; return whether it succeeded."""
    name, run = job["name"], job["run"]
    took = "" if run["started_ms"] is None else f" ({text.span(duration_ms(run))})"
    output.note(f"{name}: {runs.progress(run)}{took}")
    for failure in job["failures"]:
        output.note(f"{name}: {runs.failure_text(failure)}")
    for line in runs.avoided_texts(job):
        output.note(f"{name}: {line}")
    if job["failures"]:
        which = "" if run["run"] == job["runs"][0]["run"] else f" --run {run['run']}"
        task = job["failures"][0]["example"]["task"]
        output.note(f"`zlayerd job logs {name} {task}{which}` shows the output of a failed task")
        output.note(f"`zlayerd job retry {name}{which}` runs the failed tasks again")
    return bool(run["state"] == "succeeded")


def _late(name: str, timeout: float, state: str) -> ApiError:
    message = f"timed out after {text.span(timeout * 1000)} waiting for {name}: {state}"
    hint = f"the run continues; `zlayerd job ps {name}` shows its tasks"
    return ApiError(message, code="timeout", hint=hint)


def _time_left(run: Mapping[str, Any]) -> str:
    return "" if run["left_ms"] is None else f", {text.span(run['left_ms'])} left"


@contextlib.contextmanager
def _progress(name: str) -> Iterator[Callable[[Mapping[str, Any]], None]]:
    """Provide a function that shows a run: as a bar on a terminal, otherwise as a few lines."""
    if not sys.stderr.isatty() or os.environ.get("TERM") == "dumb":
        yield _Lines(name).show
        return
    from rich import progress
    from rich.console import Console

    bar = progress.Progress(
        progress.TextColumn(name, markup=False),
        progress.BarColumn(bar_width=20),
        progress.TextColumn("{task.description}", markup=False),
        console=Console(stderr=True),
        transient=True,
    )
    task = bar.add_task("", total=None)

    def show(run: Mapping[str, Any]) -> None:
        is_plain = run["state"] == "running" and not run["message"]
        told = text.plain((runs.counts if is_plain else runs.progress)(run) + _time_left(run))
        done = run["succeeded"] + run["failed"]
        bar.update(task, total=run["count"], completed=done, description=told)

    with bar:
        yield show


class _Lines:
    """Progress for a log: a line when the run's state changes, and now and then for its tasks."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._state, self._told, self._told_at = "", "", 0.0

    def show(self, run: Mapping[str, Any]) -> None:
        told, now = runs.progress(run), time.monotonic()
        is_due = run["state"] != self._state or now - self._told_at >= _LINE_SECS
        if is_due and told != self._told:
            self._state, self._told, self._told_at = run["state"], told, now
            output.note(f"{self._name}: {told}{_time_left(run)}")

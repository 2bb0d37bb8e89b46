"""`--wait` of `zlayerd apply` and `zlayerd app`: for services, runs, releases and removals."""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, cast

import typer

from zlayer_native.cli import output
from zlayer_native.cli.following import backend_of, complete, each
from zlayer_native.client.following.applications import (
    application_states,
    ended_release,
    failure_of,
    remaining_parts,
)
from zlayer_native.client.following.backend import run_of
from zlayer_native.client.following.waits import Late, first
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ZLayerError
from zlayer_native.model.text import text
from zlayer_native.system.processes import exits

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import ApplicationChanged, JobShown, PartChanged
    from zlayer_native.model.views.applied import Applied

#: Seconds that `--wait` gives a service by default, as `zlayerd service apply` does.
_SERVICE_SECS = 300
#: Lines of a failed task that are shown, and characters of each, as for a replica.
_LINES_MAX, _LINE_CHARACTERS_MAX = 10, 400
#: Seconds between two lines about a release that is under way.
_PROGRESS_SECS = 5


def wait_for_each(api: Api, done: Sequence[Applied], limit: float | None) -> None:
    """Wait for each service and run in turn, until one fails."""
    from zlayer_native.cli.verbs.service.lookup import wait_until_done

    for position, outcome in enumerate(done, 1):
        try:
            if outcome.kind == "service":
                wait_until_done(
                    api,
                    {
                        "name": outcome.name,
                        "version": outcome.version,
                        "revision": outcome.revision,
                    },
                    _SERVICE_SECS if limit is None else limit,
                    "apply",
                )
            elif outcome.run is not None:
                _wait_for_run(api, outcome, outcome.run, math.inf if limit is None else limit)
        except typer.Exit:
            if remaining := ", ".join(other.name for other in done[position:]):
                output.note(
                    f"not waited for: {remaining}; nothing new starts that needs {outcome.name}"
                )
            raise


def wait_for_release(api: Api, begun: ApplicationChanged, limit: float | None) -> None:
    """Wait for a release. If it fails, wait for its rollback, print the reason, and exit."""
    name = begun["name"]
    number = cast("int", begun["release"])  # It is None only after a removal.
    backend = backend_of(api)
    changed = [part for part in begun["parts"] if part["action"] != "unchanged"]
    if limit is None and all(part["run"] is None for part in changed):
        # The services update in turn, and may then roll back.
        limit = _SERVICE_SECS * (len(changed) + 1)
    last_message = ""
    next_line = time.monotonic() + _PROGRESS_SECS
    states = each(application_states(backend, backend.applications, name, limit))
    try:
        with contextlib.closing(states):
            while not (release := ended_release(application := next(states), number)):
                if (
                    application["verdict"]["reason"] != last_message
                    and time.monotonic() >= next_line
                ):
                    last_message = application["verdict"]["reason"]
                    next_line = time.monotonic() + _PROGRESS_SECS
                    output.note(f"{name}: {last_message or 'removing what has left it'}")
    except LookupError as error:
        output.note(error)
        raise typer.Exit(exits.ERROR) from None
    except Late as late:
        reason = late.found["verdict"]["reason"] if late.found else late.trouble
        output.note(
            f"{name}: not done after {limit:g} s, and the cluster goes on with it: {reason}"
        )
        raise typer.Exit(exits.ERROR) from None
    if failure := failure_of(name, release):
        output.note(failure)
        has_shown = False
        with contextlib.suppress(ZLayerError):  # The failure is reported without them.
            has_shown = _show_failed_runs(api, changed)
        kept, failed = (
            {member["name"] for member in application["members"] if member["version"]},
            release["failed"],
        )
        if failed in kept and not has_shown and release["returned_to"]:
            output.note(f"`zlayerd service logs {failed} --previous` shows what its replicas wrote")
        elif failed in kept and not has_shown:
            output.note(f"`zlayerd service logs {failed}` shows what its replicas wrote")
        raise typer.Exit(exits.DEGRADED)
    output.note(f"{name}: release {number} succeeded")


def wait_for_removal(api: Api, removed: ApplicationChanged, limit: float) -> None:
    """Wait until the services and jobs of a removed application are gone."""
    try:
        complete(first(remaining_parts(backend_of(api), removed["parts"], limit), lambda x: not x))
    except Late as late:
        remaining = ", ".join(part["name"] for part in late.found or ()) or late.trouble
        output.note(
            f"{removed['name']}: not removed after {limit:g} s, and it goes on: {remaining}"
        )
        raise typer.Exit(exits.ERROR) from None
    output.note(f"{removed['name']}: removed")


def _show_failed_runs(api: Api, parts: Sequence[PartChanged]) -> bool:
    """Show the last lines of the runs that have failed; return whether there is one."""
    has_any = False
    for part in parts:
        if part["run"] is None:
            continue
        job = complete(backend_of(api).show("jobs", part["name"], run=part["run"], max_lanes=0))
        _show_last_lines(api, job, part["run"])
        has_any |= run_of(job)["state"] == "failed"
    return has_any


def _wait_for_run(api: Api, applied: Applied, run: int, limit: float) -> None:
    """Wait until a run has succeeded; otherwise show the last lines of a failed task, and exit."""
    from zlayer_native.cli.verbs.job.waiting import report, wait_for_end

    job = wait_for_end(api, applied.name, run, limit, applied.notes)
    with contextlib.suppress(ZLayerError):  # The failure is reported without them.
        _show_last_lines(api, job, run)
    if not report(job):
        raise typer.Exit(exits.DEGRADED)


def _show_last_lines(api: Api, job: JobShown, run: int) -> None:
    """Show the last lines of a failed task, unless the run has succeeded after all."""
    from zlayer_native.cli.verbs.job.logs import parts
    from zlayer_native.model.output.run_reader import RunOutputReader

    if not job["failures"] or run_of(job)["state"] == "succeeded":
        return
    name, task = job["name"], job["failures"][0]["example"]["task"]
    reader = RunOutputReader(follow=False, run=run, task=task, since_ms=0, tail=_LINES_MAX)
    for part in parts(api, name, reader, follow=False):
        for block in reader.take(part):
            if block["stream"] in ("stdout", "stderr"):
                for line in block["text"].splitlines():
                    output.note(f"  {name}.{task} | {text.plain(line[:_LINE_CHARACTERS_MAX])}")

"""`--wait` of `zlayerd apply` and `zlayerd app`: for services, runs, releases and removals."""

import contextlib
import itertools
import math
import time
from collections.abc import Sequence
from typing import cast

import typer

from zlayer_native.cli import output
from zlayer_native.cli.following import backend_of, complete, each
from zlayer_native.cli.output.failures import FailureReport, note_reasons
from zlayer_native.cli.verbs.service.addresses import show_address
from zlayer_native.cli.verbs.service.replica_causes import ReplicaCauses
from zlayer_native.client.following.applications import (
    application_states,
    ended_release,
    failure_of,
    remaining_parts,
)
from zlayer_native.client.following.read_backend import run_of
from zlayer_native.client.following.waits import Late, first
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ZLayerError
from zlayer_native.model.text.reasons import REPLICA_FAILURE, cause_first
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.verbs.job import outcome
lazy from zlayer_native.cli.verbs.job.waiting import wait_for_success
lazy from zlayer_native.cli.verbs.service.lookup import wait_until_done
lazy from zlayer_native.client.generated.documents import (
    ApplicationChanged,
    ApplicationView,
    JobShown,
    PartChanged,
    ServiceShown,
)
lazy from zlayer_native.model.views.applied import Applied

#: Seconds that `--wait` gives a service by default, as `zlayerd service apply` does.
_SERVICE_SECS = 300
#: Seconds between two lines about a release that is under way.
_PROGRESS_SECS = 5


def wait_for_each(api: Api, done: Sequence[Applied], limit: float | None, began: float) -> None:
    """Wait for each service and run in turn, until one fails. The apply began at `began`."""
    services = []
    for position, applied in enumerate(done, 1):
        try:
            if applied.kind == "service":
                service = wait_until_done(
                    api,
                    {
                        "name": applied.name,
                        "version": applied.version,
                        "revision": applied.revision,
                    },
                    _SERVICE_SECS if limit is None else limit,
                    "apply",
                    began,
                )
                services.append(service)
            elif applied.run is not None:
                seconds = math.inf if limit is None else limit
                wait_for_success(api, applied.name, applied.run, seconds, applied.notes)
        except typer.Exit:
            if remaining := ", ".join(other.name for other in done[position:]):
                output.note(f"not waited for: {remaining}")
                output.note(f"nothing new starts that needs {applied.name}")
            raise
    for service in services:
        show_address(api, service)


def wait_for_release(api: Api, begun: ApplicationChanged, limit: float | None) -> None:
    """Wait for a release. If it fails, wait for its rollback, print the reason, and exit."""
    name = begun["name"]
    number = cast("int", begun["release"])  # It is None only after a removal.
    backend = backend_of(api)
    changed = [part for part in begun["parts"] if part["action"] != "unchanged"]
    if limit is None and all(part["run"] is None for part in changed):
        # The services update in turn, and may then roll back.
        limit = _SERVICE_SECS * (len(changed) + 1)
    causes = {
        part["name"]: ReplicaCauses(api, part["name"], part["version"])
        for part in changed
        if part["kind"] == "service" and part["action"] != "removed"
    }
    turns = itertools.cycle(causes)
    last_message = ""
    next_line = time.monotonic() + _PROGRESS_SECS
    states = each(application_states(backend, backend.applications, name, limit))
    try:
        with contextlib.closing(states):
            while not (release := ended_release(application := next(states), number)):
                # Read only one service per poll, so that a large release needs no more requests
                # than a small one.
                if (member := next(turns, None)) and (service := _service(api, member)):
                    causes[member].show_new(service)
                if (
                    application["verdict"]["reason"] != last_message
                    and time.monotonic() >= next_line
                ):
                    last_message = application["verdict"]["reason"]
                    next_line = time.monotonic() + _PROGRESS_SECS
                    note_reasons(f"{name}: {last_message or 'removing what has left it'}")
    except LookupError as error:
        output.note(error)
        raise typer.Exit(exits.ERROR) from None
    except Late as late:
        found = cast("ApplicationView | None", late.found)
        reason = found["verdict"]["reason"] if found else late.trouble
        cause, *reasons = cause_first(reason) or ["it is removing what has left it"]
        FailureReport(
            f"{name}: not done after {limit:g} s: {cause}",
            reasons=[*reasons, "the cluster goes on with the release"],
            hint=f"`zlayerd app status {name}` shows its services and jobs",
        ).print()
        raise typer.Exit(exits.ERROR) from None
    if failure := failure_of(name, release):
        _report_release(
            api, name, failure, changed, causes.get(release["failed"]), release["failed"]
        )
        raise typer.Exit(exits.DEGRADED)
    output.note(f"{name}: release {number} succeeded")


def _report_release(
    api: Api,
    name: str,
    failure: str,
    changed: Sequence[PartChanged],
    causes: ReplicaCauses | None,
    failed: str,
) -> None:
    """Report a failed release, leading with the run or the replica that caused it."""
    lines = failure.split("\n")
    report = FailureReport(lines[0], reasons=lines[1:])
    if not REPLICA_FAILURE.search(lines[0]) and (job := _failed_job(api, changed)):
        outcome.report(api, job)
    else:
        if causes is not None:
            service = _service(api, failed)
            report = causes.report(service, causes.led_by_cause(service, lines))
        report.hint = report.hint or f"`zlayerd app status {name}` shows its services and jobs"
    report.print()


def _service(api: Api, name: str) -> ServiceShown | None:
    """Return a service; None if a rollback has removed it, or if no server responds."""
    with contextlib.suppress(ZLayerError):
        return api.services_show(name)
    return None


def _failed_job(api: Api, parts: Sequence[PartChanged]) -> JobShown | None:
    """Return the first job whose run in this release has failed."""
    for part in parts:
        with contextlib.suppress(ZLayerError):  # The release is reported without it.
            if part["run"] is not None:
                job = api.jobs_show(part["name"], run=part["run"], max_lanes=0)
                if run_of(job)["state"] == "failed":
                    return job
    return None


def wait_for_removal(api: Api, removed: ApplicationChanged, limit: float) -> None:
    """Wait until the services and jobs of a removed application are gone."""
    try:
        complete(first(remaining_parts(backend_of(api), removed["parts"], limit), lambda x: not x))
    except Late as late:
        left = cast("list[PartChanged] | None", late.found)
        remaining = ", ".join(part["name"] for part in left or ()) or late.trouble
        output.note(
            f"{removed['name']}: not removed after {limit:g} s, and it goes on: {remaining}"
        )
        raise typer.Exit(exits.ERROR) from None
    output.note(f"{removed['name']}: removed")

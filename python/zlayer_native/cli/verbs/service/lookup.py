"""The arguments that the service commands share, and the wait for a rollout."""

from collections.abc import Generator
from contextlib import closing
from typing import Annotated, TypedDict, cast

import typer

from zlayer_native.cli import output, suggestions
from zlayer_native.cli.output.failures import FailureReport
from zlayer_native.cli.verbs.service.replica_causes import ReplicaCauses
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
from zlayer_native.model.services import rollout
from zlayer_native.model.text import text
from zlayer_native.model.views.verdicts import ready_of
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.following import backend_of, each
lazy from zlayer_native.client.following.waits import Late, service_states
lazy from zlayer_native.client.generated.documents import ServiceShown

Name = Annotated[
    str,
    typer.Argument(
        metavar="NAME", autocompletion=suggestions.services, help="Name of the service."
    ),
]
Wait = Annotated[
    bool, typer.Option("--wait", help="Wait until the change has been applied to every replica.")
]
WaitTimeout = Annotated[
    str, typer.Option("--timeout", metavar="DURATION", help="Time limit for --wait, per service.")
]


class AwaitedChange(TypedDict):
    """The fields of a change that a wait needs."""

    name: str
    version: int
    revision: int


def wait_until_done(
    api: Api, changed: AwaitedChange, timeout: float, verb: str, began: float | None = None
) -> ServiceShown:
    """Wait until the replicas of a changed service are as the change asks; return the service.

    Progress, and why replicas are not ready, goes to standard error.

    Args:
        api: the API.
        changed: the answer to the change.
        timeout: longest wait in seconds.
        verb: the change, such as `apply` or `stop`.
        began: when it was requested, by `time.monotonic`; by default just now.

    Raises:
        typer.Exit: with code 3, the rollout ended without that.
        ApiError: it takes longer; the message names what is waited for.
    """
    name, version = changed["name"], changed["version"]
    causes = ReplicaCauses(api, name, version, began)
    with closing(_states(api, name, timeout, causes)) as states:
        for service in states:
            if service["revision"] < changed["revision"]:
                continue
            if overruled := rollout.overruled(service, version, verb):
                output.note(overruled)
                raise typer.Exit(exits.DEGRADED)
            if failed := rollout.failure(service, version, verb):
                causes.report(service, failed.split("\n")).print()
                raise typer.Exit(exits.DEGRADED)
            if rollout.is_done(service, version, verb):
                if verb != "stop":
                    causes.show_new(service)
                causes.show_remarks(service)
                ready = f"{ready_of(service)} of {service['wanted']} ready"
                output.note(f"{name}: done, {'stopped' if verb == 'stop' else ready}")
                return service
            causes.show_progress(_progress(service))
            causes.show_new(service)
            causes.show_placement_fix(service)
    raise AssertionError("the states of a service end only with an error")


def wait_until_gone(api: Api, name: str, timeout: float) -> None:
    """Wait until a service that is being removed has no replica left, and is forgotten.

    Raises:
        ApiError: it takes longer than `timeout` seconds.
    """
    try:
        with closing(_states(api, name, timeout)) as states:
            next(
                service for service in states if service["intent"] != "remove"
            )  # A new service has taken the name.
    except ApiError as error:
        if error.code != "service_not_found":
            raise
    output.note(f"{name}: removed")


def _states(
    api: Api, name: str, timeout: float, causes: ReplicaCauses | None = None
) -> Generator[ServiceShown]:
    """Yield a service now and after each change; after `timeout`, raise `ApiError`."""
    try:
        yield from each(service_states(backend_of(api), name, timeout))
    except Late as late:
        prefix = f"timed out after {text.span(timeout * 1000)} waiting for {name}"
        if (service := cast("ServiceShown | None", late.found)) is None:
            report = FailureReport(f"{prefix}, whose status is unknown: {late.trouble}")
        else:
            cause, *reasons = f"{prefix}: {rollout.awaited(service)}".split("\n")
            reasons.append("the cluster keeps trying")
            report = FailureReport(cause, reasons=reasons)
            if causes is not None:
                report = causes.report(service, [cause, *reasons])
        report.hint = report.hint or f"`zlayerd service ps {name}` shows the replicas"
        raise report.as_timeout() from None


def _progress(service: ServiceShown) -> str:
    """Describe a service that is not done."""
    if service["intent"] != "run":
        return f"{service['name']}: stopping, {service['running']} left"
    if (waiting := rollout.waiting(service)) and not waiting["failed"]:
        return f"{service['name']}: {waiting['text']}"
    # Here `rolled_back` is the outcome of an earlier update: a wait ends when its own update fails.
    phase = "waiting" if service["phase"] in ("done", "rolled_back") else service["phase"]
    status_line = f"{service['name']}: {phase}, {ready_of(service)} of {service['wanted']} ready"
    # A node that has room explains nothing: the replica waits for its turn.
    if (
        service["pending"]
        and service["reasons"]
        and service["reasons"][0]["reason"] != "not_chosen"
    ):
        reason = rollout.reason_text(service["reasons"][0])
        return f"{status_line}, {service['pending']} without a node: {reason}"
    if preparing := rollout.preparations(service):
        more = f" (and {len(preparing) - 1} more)" if preparing[1:] else ""
        return f"{status_line}, {preparing[0]}{more}"
    stopping = sum(replica["state"] == "stopping" for replica in service["replicas"])
    return f"{status_line}, {stopping} stopping" if stopping and phase == "waiting" else status_line

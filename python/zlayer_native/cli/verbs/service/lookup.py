"""The arguments that the service commands share, and the wait for a rollout."""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import closing
from typing import TYPE_CHECKING, Annotated, TypedDict

import typer

from zlayer_native.cli import output, suggestions
from zlayer_native.cli.verbs.service.replica_causes import ReplicaCauses
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
from zlayer_native.model.services import rollout
from zlayer_native.model.text import text
from zlayer_native.model.views.verdicts import ready_of
from zlayer_native.system.processes import exits

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import ServiceShown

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


def wait_until_done(api: Api, changed: AwaitedChange, timeout: float, verb: str) -> None:
    """Wait until the replicas of a changed service are as the change asks.

    Progress, and why replicas are not ready, goes to standard error.

    Args:
        api: the API.
        changed: the answer to the change.
        timeout: longest wait in seconds.
        verb: the change, such as `apply` or `stop`.

    Raises:
        typer.Exit: with code 3, the rollout ended without that.
        ApiError: it takes longer; the message names what is waited for.
    """
    name, version = changed["name"], changed["version"]
    causes = ReplicaCauses(api, name, version)
    last_message = ""
    with closing(_states(api, name, timeout, causes.show_last)) as states:
        for service in states:
            if service["revision"] < changed["revision"]:
                continue
            if overruled := rollout.overruled(service, version, verb):
                output.note(overruled)
                raise typer.Exit(exits.DEGRADED)
            if rollout.is_done(service, version):
                causes.show_remarks(service)
                ready = f"{ready_of(service)} of {service['wanted']} ready"
                output.note(f"{name}: done, {'stopped' if verb == 'stop' else ready}")
                return
            if failed := rollout.failure(service, version):
                causes.show_last(service)
                output.note(failed)
                if service["former"] and not rollout.waiting(service, version):
                    output.note(
                        f"`zlayerd service logs {name} --previous` shows the output of replicas "
                        "that ended"
                    )
                raise typer.Exit(exits.DEGRADED)
            if (progress := _progress(service)) != last_message:
                last_message = progress
                output.note(progress)
            causes.show_new(service)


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
    api: Api, name: str, timeout: float, on_late: Callable[[ServiceShown], None] | None = None
) -> Generator[ServiceShown]:
    """Yield a service now and after each change; after `timeout`, call `on_late` and raise."""
    from zlayer_native.cli.following import backend_of, each
    from zlayer_native.client.following.waits import Late, service_states

    try:
        yield from each(service_states(backend_of(api), name, timeout))
    except Late as late:
        if late.found is not None and on_late is not None:
            on_late(late.found)
        raise _late(name, timeout, late.found, late.trouble) from None


def _progress(service: ServiceShown) -> str:
    """Describe a service that is not done."""
    if service["intent"] != "run":
        return f"{service['name']}: stopping, {service['running']} left"
    if (waiting := rollout.waiting(service)) and not waiting["failed"]:
        return f"{service['name']}: {waiting['text']}"
    phase = "waiting" if service["phase"] == "done" else service["phase"]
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


def _late(name: str, timeout: float, service: ServiceShown | None, trouble: str) -> ApiError:
    """Return the error for a wait that timed out."""
    span = text.span(timeout * 1000)
    if service is None:
        message = f"timed out after {span} waiting for {name}, whose status is unknown: {trouble}"
    else:
        message = f"timed out after {span} waiting for {name}: {rollout.awaited(service)}"
    hint = f"the cluster keeps trying; `zlayerd service ps {name}` shows its replicas"
    return ApiError(message, code="timeout", hint=hint)

"""`zlayerd service scale`, `restart` and the other changes of an existing service."""

import re
from collections.abc import Callable
from typing import Annotated

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.output import Format
from zlayer_native.cli.output.confirm import check_can_ask, confirm
from zlayer_native.cli.verbs.service import display as service_output
from zlayer_native.cli.verbs.service.lookup import (
    Name,
    Wait,
    WaitTimeout,
    wait_until_done,
    wait_until_gone,
)
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.services import rollout
from zlayer_native.system.processes import exits
lazy from zlayer_native.client.generated.documents import Moves, NewScale, ServiceChanged, Target

_SCALE = re.compile(r"(?P<name>[^=]+)=(?P<sign>[-+]?)(?P<count>[0-9]{1,6})")


def scale(
    remote: ChangingRemote,
    wanted: Annotated[
        str,
        typer.Argument(
            metavar="NAME=N|NAME=+N|NAME=-N",
            autocompletion=suggestions.scales,
            help="Service name and the new replica count, or a change such as +2.",
        ),
    ],
    replicas: Annotated[
        str | None, typer.Argument(metavar="[N]", help="The count, if it does not follow a `=`.")
    ] = None,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Change the number of replicas of a service. This does not create a new version.

    Examples:
        zlayerd service scale web=6
        zlayerd service scale web 6
        zlayerd service scale web=+2
    """
    if replicas is not None:
        wanted = f"{wanted}{' ' if '=' in wanted else '='}{replicas}"
    match = _SCALE.fullmatch(wanted)
    if match is None:
        raise typer.BadParameter(f"{wanted!r} is not of the form web=6, web=+1 or web=-1")
    count = int(match["count"])
    by = {"+": count, "-": -count}.get(match["sign"])
    body: NewScale = {"replicas": count} if by is None else {"by": by}
    _change(
        "scale",
        lambda api: api.services_scale(match["name"], body),
        output_format,
        wait,
        timeout,
        remote,
    )


def restart(
    remote: ChangingRemote,
    name: Name,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Replace all replicas, a few at a time, as an update does.

    Example:
        zlayerd service restart web
    """
    _change("restart", lambda api: api.services_restart(name), output_format, wait, timeout, remote)


def stop(
    remote: ChangingRemote,
    name: Name,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Stop all replicas. The service's definition is kept, and `start` runs it again.

    Example:
        zlayerd service stop web
    """
    _change("stop", lambda api: api.services_stop(name), output_format, wait, timeout, remote)


def start(
    remote: ChangingRemote,
    name: Name,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Start the replicas of a stopped service.

    Example:
        zlayerd service start web
    """
    _change("start", lambda api: api.services_start(name), output_format, wait, timeout, remote)


def pause(remote: ChangingRemote, name: Name, output_format: options.Output = Format.TABLE) -> None:
    """Pause an update: no more replicas are updated until `resume`.

    Example:
        zlayerd service pause web
    """
    with remote.connect() as api:
        service_output.change(output_format, api.services_pause(name))


def resume(
    remote: ChangingRemote,
    name: Name,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Resume an update that is paused or held.

    If a change waits for a node or a tunnel in the service's private networks instead, that change
    goes on without waiting, and requests may fail.

    Example:
        zlayerd service resume web
    """
    _change("resume", lambda api: api.services_resume(name), output_format, wait, timeout, remote)


def rollback(
    remote: ChangingRemote,
    name: Name,
    to: Annotated[
        int | None,
        typer.Option(
            "--to",
            metavar="VERSION",
            min=1,
            help="Version to roll back to; defaults to the last one that ran with other settings.",
        ),
    ] = None,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Undo the last update, or return to any version that `inspect` lists.

    It says which version it returns to, and what differs. Restarts and changed secrets do not count
    as updates. A second rollback goes no further back unless you name a version.

    Examples:
        zlayerd service rollback web
        zlayerd service rollback web --to 3
    """
    body: Target = {} if to is None else {"to": to}
    _change(
        "rollback",
        lambda api: api.services_roll_back(name, body),
        output_format,
        wait,
        timeout,
        remote,
    )


def rebalance(
    remote: ChangingRemote,
    name: Name,
    max_moves: Annotated[
        int,
        typer.Option("--max-moves", metavar="N", min=1, help="Maximum number of replicas to move."),
    ] = 10,
    dry_run: Annotated[
        bool,
        typer.Option("--dry-run", help="Show how many replicas would move, without moving any."),
    ] = False,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Move replicas to nodes that have fewer, a few at a time, as an update does.

    With --wait, exit code 3 means that a replica ended up on its old node.

    Example:
        zlayerd service rebalance web --max-moves 3 --dry-run
    """
    if dry_run and wait:
        raise typer.BadParameter("--dry-run can't be combined with --wait")
    body: Moves = {"max_moves": max_moves}
    limit = options.seconds(timeout, "--timeout")
    with remote.connect() as api:
        response = api.services_rebalance(name, body, dry_run=dry_run or None)
        service_output.change(output_format, response, dry_run=dry_run)
        if not wait:
            return
        after = wait_until_done(api, response, limit, "rebalance")
    if failure := rollout.rebalance_failure(after):
        output.note(failure)
        raise typer.Exit(exits.DEGRADED)


def remove(
    remote: ChangingRemote,
    names: Annotated[
        list[str],
        typer.Argument(
            metavar="NAME...", autocompletion=suggestions.services, help="Names of the services."
        ),
    ],
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
    wait: Annotated[
        bool,
        typer.Option(
            "--wait", help="Wait until the replicas have stopped and the service is removed."
        ),
    ] = False,
    deadline: Annotated[
        str,
        typer.Option(
            metavar="DURATION", help="Time limit for --wait; the removal continues afterwards."
        ),
    ] = "5m",
    output_format: options.Output = Format.TABLE,
    force: Annotated[
        bool, typer.Option("--force", help="Even if other owners' runs wait for it.")
    ] = False,
) -> None:
    """Stop all replicas of services, then delete the services and their versions.

    If a name is unknown, nothing is removed. With several names, -o json prints one document with
    the list `items`.

    Examples:
        zlayerd service rm web --yes --wait
        zlayerd service rm web worker
    """
    limit = options.seconds(deadline, "--deadline")
    check_can_ask(yes)
    names = [*dict.fromkeys(names)]
    is_list = len(names) > 1 and output.is_document(output_format)
    with remote.connect() as api:
        if not yes or len(names) > 1:
            running = sum(api.services_show(name)["running"] for name in names)
        if not yes:
            noun, owner = ("services", "their") if names[1:] else ("service", "its")
            confirm(f"Remove {noun} {', '.join(names)} and stop {owner} {running} replicas?")
        answers = []
        try:
            for name in names:
                answers.append(api.services_remove(name, force=force))
                if not is_list:
                    _show_removal(output_format, name, answers[-1])
        finally:
            if is_list and answers:
                output.document(output_format, {"items": answers})
        for name in names if wait else ():
            wait_until_gone(api, name, limit)


def _show_removal(output_format: Format, name: str, answer: ServiceChanged) -> None:
    output.outcome(output_format, answer, name, f"{name}: being removed, {answer['stop']} to stop")
    if not output.is_document(output_format):
        own_notes = ("still needed", "its volumes", "warning: ", f"{name} belongs to")
        answer["notes"] = [note for note in answer["notes"] if note.startswith(own_notes)]
        service_output.draw_notes(answer)


def _change(
    verb: str,
    request: Callable[[Api], ServiceChanged],
    output_format: Format,
    wait: bool,
    timeout: str,
    remote: Remote,
) -> None:
    """Change a service; with `wait` return once its replicas are as they should be."""
    limit = options.seconds(timeout, "--timeout")
    with remote.connect() as api:
        response = request(api)
        service_output.change(output_format, response)
        if wait:
            wait_until_done(api, response, limit, verb)

"""`zlayerd service scale`, `restart` and their kin: changes of a service that is declared."""

from __future__ import annotations

import re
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
    path_of,
    wait_until_done,
    wait_until_gone,
)
from zlayer_native.client.http.connection import Remote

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
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    form: options.Output = Format.TABLE,
) -> None:
    """Change the number of replicas of a service. This does not create a new version.

    Examples:
        zlayerd service scale web=6
        zlayerd service scale web=+2
    """
    match = _SCALE.fullmatch(wanted)
    if match is None:
        raise typer.BadParameter(f"{wanted!r} is not of the form web=6, web=+1 or web=-1")
    count = int(match["count"])
    by = {"+": count, "-": -count}.get(match["sign"])
    body = {"replicas": count} if by is None else {"by": by}
    _change(match["name"], "scale", body, form, wait, timeout, remote)


def restart(
    remote: ChangingRemote,
    name: Name,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    form: options.Output = Format.TABLE,
) -> None:
    """Replace all replicas, a few at a time, as an update does.

    Example:
        zlayerd service restart web
    """
    _change(name, "restart", {}, form, wait, timeout, remote)


def stop(
    remote: ChangingRemote,
    name: Name,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    form: options.Output = Format.TABLE,
) -> None:
    """Stop all replicas. The service's definition is kept, and `start` runs it again.

    Example:
        zlayerd service stop web
    """
    _change(name, "stop", {}, form, wait, timeout, remote)


def start(
    remote: ChangingRemote,
    name: Name,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    form: options.Output = Format.TABLE,
) -> None:
    """Start the replicas of a stopped service.

    Example:
        zlayerd service start web
    """
    _change(name, "start", {}, form, wait, timeout, remote)


def pause(remote: ChangingRemote, name: Name, form: options.Output = Format.TABLE) -> None:
    """Pause an update: no more replicas are updated until `resume`.

    Example:
        zlayerd service pause web
    """
    with remote.connect() as api:
        service_output.change(form, api.post(f"{path_of(name)}/pause", {}))


def resume(
    remote: ChangingRemote,
    name: Name,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    form: options.Output = Format.TABLE,
) -> None:
    """Resume an update that is paused or held.

    Example:
        zlayerd service resume web
    """
    _change(name, "resume", {}, form, wait, timeout, remote)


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
    form: options.Output = Format.TABLE,
) -> None:
    """Undo the last update, or return to any version that `inspect` lists.

    It says which version it returns to, and what differs. Restarts and changed secrets do not count
    as updates. A second rollback goes no further back unless you name a version.

    Examples:
        zlayerd service rollback web
        zlayerd service rollback web --to 3
    """
    body = {} if to is None else {"to": to}
    _change(name, "rollback", body, form, wait, timeout, remote)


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
    form: options.Output = Format.TABLE,
) -> None:
    """Move replicas to nodes that have fewer, a few at a time, as an update does.

    Example:
        zlayerd service rebalance web --max-moves 3 --dry-run
    """
    if dry_run and wait:
        raise typer.BadParameter("--dry-run can't be combined with --wait")
    body = {"max_moves": max_moves}
    if not dry_run:
        _change(name, "rebalance", body, form, wait, timeout, remote)
        return
    with remote.connect() as api:
        answer = api.post(f"{path_of(name)}/rebalance", body, {"dry_run": "true"})
    service_output.change(form, answer, dry_run=True)


def remove(
    remote: ChangingRemote,
    name: Name,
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
    form: options.Output = Format.TABLE,
    force: Annotated[
        bool, typer.Option("--force", help="Also if runs of other owners wait for it.")
    ] = False,
) -> None:
    """Stop all replicas of a service, then delete the service and its versions.

    Example:
        zlayerd service rm web --yes --wait
    """
    limit = options.seconds(deadline, "--deadline")
    check_can_ask(yes)
    with remote.connect() as api:
        path = path_of(name)
        if not yes:
            running = api.get(path)["running"]
            confirm(f"Remove service {name} and stop its {running} replicas?")
        answer = api.delete(path, {"force": "true"} if force else None)
        output.outcome(form, answer, name, f"{name}: being removed, {answer['stop']} to stop")
        if not output.is_document(form):
            # Older servers also give advice on updates here.
            own = ("still needed", "its volumes", "warning: ", f"{name} belongs to")
            notes = [note for note in answer["notes"] if note.startswith(own)]
            service_output.draw_notes({**answer, "notes": notes})
        if wait:
            wait_until_gone(api, name, limit)


def _change(
    name: str,
    verb: str,
    body: dict[str, int],
    form: Format,
    wait: bool,
    timeout: str,
    remote: Remote,
) -> None:
    """Change a service; with `wait` return once its replicas are as they should be."""
    limit = options.seconds(timeout, "--timeout")
    with remote.connect() as api:
        answer = api.post(f"{path_of(name)}/{verb}", body)
        service_output.change(form, answer)
        if wait:
            wait_until_done(api, answer, limit, verb)

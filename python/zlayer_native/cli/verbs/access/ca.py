"""`zlayerd ca`: the CA that signs the certificates of servers, workers and clients."""

import time
from functools import partial
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.confirm import check_can_ask, confirm
from zlayer_native.client.following.read_backend import TransientErrors
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError
from zlayer_native.model.text import text
from zlayer_native.system.processes import exits
lazy from zlayer_native.client.generated.documents import CaAnswer, RotationMissing, Spread

app = options.new_app("Show and replace the CA. Nodes do not have to enrol again.", group=True)

#: Poll interval in seconds. The servers check a rotation as often.
_LOOK_SECS = 1.0

_STAGES = {
    "trust": "1 of 2: all members are told to trust the next CA",
    "sign": "2 of 2: the next CA signs, and old certificates are replaced",
}


@app.command()
def status(
    remote: Remote, watch: options.Watch = False, output_format: options.Output = Format.TABLE
) -> None:
    """Show the trusted CAs, and the nodes and tokens that a rotation is waiting for.

    Example:
        zlayerd ca status --watch
    """
    with remote.connect() as api:
        watching.show(api, watch, output_format, api.ca_show, partial(_show, output_format))


@app.command()
def rotate(
    remote: Remote,
    spread: Annotated[
        str,
        options.duration(
            "In each of the rotation's two stages, workers renew their certificates at a"
            " random moment within this period. This spreads the load."
        ),
    ] = "10m",
    wait: Annotated[
        str | None,
        options.duration(
            "Wait up to this long for the old CA to be retired; exit with code 3 on timeout."
        ),
    ] = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Start replacing the CA; `zlayerd ca status` shows the progress.

    The rotation waits for offline machines until their certificates can no longer be renewed (about
    8 days), and for join tokens created before the rotation. `zlayerd ca advance` continues without
    those machines and tokens.

    Examples:
        zlayerd ca rotate --spread 1h
        zlayerd ca rotate --wait 30m
    """
    wanted: Spread = {"spread_secs": options.seconds(spread, "--spread")}
    limit = None if wait is None else options.seconds(wait, "--wait")
    with remote.connect() as api:
        begun = api.ca_rotate(wanted)
        response, failure = (begun, "") if limit is None else _wait_for_end(api, begun, limit)
    _show(output_format, response)
    output.note(
        "once the rotation has ended, save a server's cluster/ folder again: later backups need the"
        " new keys. Servers with scheduled backups then make one at once"
    )
    if failure:
        output.note(failure)
        raise typer.Exit(exits.DEGRADED)


def _wait_for_end(api: Api, begun: CaAnswer, limit: int) -> tuple[CaAnswer, str]:
    """Wait up to `limit` seconds for a CA rotation to end.

    Return the last response, and the reason if the CA has not been replaced.
    """
    trouble = TransientErrors(output.note)
    end = time.monotonic() + limit
    last, last_message = begun, ""
    while True:
        # On a lagging server, a rotation that has just started looks finished.
        current = trouble.attempt(
            lambda: api.within(end - time.monotonic()).ca_show(consistency="linearizable")
        )
        if current is not None:
            last, rotation = current, current["rotation"]
            if rotation is None and len(current["certificates"]) == 1:
                is_replaced = _signing_fingerprints(current) != _signing_fingerprints(begun)
                return current, "" if is_replaced else "the rotation was cancelled"
            if rotation is not None and rotation["stage"] != last_message:
                last_message = rotation["stage"]
                output.note(_STAGES.get(last_message, last_message))
        if time.monotonic() >= end:
            waited = text.span(limit * 1000)
            return last, f"not done after {waited}; the rotation continues: see `zlayerd ca status`"
        time.sleep(_LOOK_SECS)


def _signing_fingerprints(response: CaAnswer) -> list[str]:
    return [
        certificate["fingerprint"]
        for certificate in response["certificates"]
        if certificate["signs"]
    ]


@app.command()
def advance(
    remote: Remote,
    yes: options.Yes = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Continue a rotation without the nodes and tokens that it is waiting for.

    Those nodes must enrol again, and join tokens created before the rotation stop working. The
    command asks for confirmation if any node or token is affected.

    Example:
        zlayerd ca advance --yes
    """
    check_can_ask(yes)
    with remote.connect() as api:
        rotation = api.ca_show()["rotation"]
        if rotation is None:
            raise ApiError("no rotation of the CA is under way", code="no_rotation")
        missing, losses = rotation["missing"], []
        if missing["node_count"]:
            losses.append(f"{missing['node_count']} nodes will have to enrol again")
        if missing["tokens"]:
            losses.append(f"{len(missing['tokens'])} join tokens will stop working")
        if losses and not yes:
            confirm(f"{', and '.join(losses)}. Go on?", refused="the rotation waits on")
        _show(output_format, api.ca_advance({"stage": rotation["stage"]}))


@app.command()
def cancel(remote: Remote, output_format: options.Output = Format.TABLE) -> None:
    """Cancel a rotation and keep the current CA.

    This is possible only until the new CA has signed a certificate.

    Example:
        zlayerd ca cancel
    """
    with remote.connect() as api:
        _show(output_format, api.ca_cancel())


def _show(output_format: Format, response: CaAnswer) -> None:
    names = [certificate["fingerprint"] for certificate in response["certificates"]]
    output.show(output_format, response, names, lambda _: _print(response))


def _print(response: CaAnswer) -> None:
    facts = [
        (
            "signs" if certificate["signs"] else "trusted, too",
            Cell(
                f"{certificate['fingerprint']}, ends {text.local_time(certificate['not_after_ms'])}"
            ),
        )
        for certificate in response["certificates"]
    ]
    rotation = response["rotation"]
    if rotation is not None:
        facts.append(("rotation", Cell(_STAGES.get(rotation["stage"], rotation["stage"]))))
        facts.append(("began", Cell(text.since(rotation["started_ms"]))))
        facts.append(("waits for", Cell(_describe_missing(rotation["missing"]))))
    output.facts(facts)


def _describe_missing(missing: RotationMissing) -> str:
    parts = []
    if missing["servers"]:
        parts.append("servers " + ", ".join(map(str, missing["servers"])))
    if missing["node_count"]:
        shown = ", ".join(map(str, missing["nodes"][:10]))
        more = missing["node_count"] - min(10, len(missing["nodes"]))
        parts.append(f"nodes {shown}" + (f" and {more} more" if more else ""))
    if missing["tokens"]:
        parts.append("tokens " + ", ".join(jti[:8] for jti in missing["tokens"]))
    return "; ".join(parts) or "nobody: it continues shortly"

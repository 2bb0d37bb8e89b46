"""`zlayerd clock`: the servers' wall clocks beside the cluster's time."""

from __future__ import annotations

from typing import Any

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format
from zlayer_native.client.http.compat import OlderServer
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.text import text

app = options.new_app()

#: Milliseconds beyond which a server's clock counts as wrong, as for the servers themselves.
SKEW_MS = 5000

_HEADERS = ("SERVER", "WALL CLOCK", "SKEW", "MEASURED WITHIN", "STATE")
_STYLES = {"right": "green", "wrong": "yellow", "unknown": "dim"}


@app.command()
def clock(remote: Remote, form: options.Output = Format.TABLE) -> None:
    """Show each server's wall clock, its offset from cluster time, and how to fix a wrong clock.

    Cluster time is the time on which a majority of the servers' clocks agree. A clock that is off
    by more than 5 seconds is reported as wrong.

    Example:
        zlayerd clock
    """
    with remote.connect() as api:
        measured = api.get("/api/v1/status").get("clock")
        if measured is None:
            raise OlderServer("the clocks of the servers")
        members = api.get("/api/v1/raft/peers")["items"]
    servers = _servers(measured, members)
    do_disagree = not measured["agreed"] and not lacks_measurements(measured, members)
    advice = _advice(do_disagree, servers)
    found = {**measured, "servers": servers, "advice": advice}
    output.show(form, found, (each["id"] for each in servers), lambda _: _print(found))


def _print(found: dict[str, Any]) -> None:
    output.table(_HEADERS, [_row(each) for each in found["servers"]])
    output.note(f"the cluster's time is {text.local_time(found['time_ms'])}")
    for line in found["advice"]:
        output.note(line)


def wrong_clocks(measured: dict[str, Any]) -> list[dict[str, Any]]:
    """List the measured servers whose clock is more than `SKEW_MS` from the cluster's time."""
    return [each for each in measured["servers"] if abs(each["skew_ms"] or 0) > SKEW_MS]


def lacks_measurements(measured: dict[str, Any], members: list[dict[str, Any]]) -> bool:
    """Whether too few voters were measured for a majority, as at the start or without a quorum."""
    voters = {each["id"] for each in members if each["voter"]}
    known = voters & {each["id"] for each in measured["servers"]}
    return bool(voters) and len(known) <= len(voters) // 2


def signed_span(skew_ms: int) -> str:
    """Format a skew: `+` is ahead of the cluster's time."""
    return f"{'+' if skew_ms > 0 else '-' if skew_ms < 0 else ''}{text.span(abs(skew_ms))}"


def _servers(measured: dict[str, Any], members: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """List all servers by id: the measured ones, and members that no measure is known of."""
    wrong = {each["id"] for each in wrong_clocks(measured)}
    found = {each["id"]: {"skew_ms": None, "rtt_ms": None} for each in members}
    found |= {each["id"]: each for each in measured["servers"]}
    listed = []
    for server_id, each in sorted(found.items()):
        skew_ms = each["skew_ms"]
        state = "unknown" if skew_ms is None else "wrong" if server_id in wrong else "right"
        wall_ms = None if skew_ms is None else measured["time_ms"] + skew_ms
        listed.append({**each, "id": server_id, "wall_ms": wall_ms, "state": state})
    return listed


def _row(server: dict[str, Any]) -> list[Cell]:
    skew_ms = server["skew_ms"]
    return [
        Cell(server["id"]),
        Cell(text.local_time(server["wall_ms"])),
        Cell(None if skew_ms is None else signed_span(skew_ms)),
        Cell(text.span(server["rtt_ms"])),
        Cell(server["state"], _STYLES[server["state"]]),
    ]


def _advice(do_disagree: bool, servers: list[dict[str, Any]]) -> list[str]:
    """Say what to do, a line for each matter; empty if all clocks are right."""
    lines = []
    if do_disagree:
        lines.append(
            "no majority of the servers' clocks agrees: the cluster's time runs independently "
            "until a majority does; synchronise the clocks with NTP"
        )
    for each in servers:
        if each["state"] == "wrong":
            side = "ahead" if each["skew_ms"] > 0 else "behind"
            skew = f"{text.span(abs(each['skew_ms']))} {side}"
            lines.append(
                f"server {each['id']} is {skew}: check that NTP runs there and reaches its source "
                "(`timedatectl`, `chronyc tracking`); nothing has to be restarted once the clock "
                "is right"
            )
        elif each["state"] == "unknown":
            lines.append(
                f"server {each['id']} has not been measured: `zlayerd raft peers` shows whether it"
                " answers"
            )
    return lines

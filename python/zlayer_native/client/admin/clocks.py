"""The servers' wall clocks beside the cluster's time."""

from __future__ import annotations

from typing import Any

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.compat import OlderServer
from zlayer_native.model.text import text

#: Milliseconds beyond which a server's clock counts as wrong, as for the servers themselves.
SKEW_MS = 5000


def read_clocks(api: Api) -> dict[str, Any]:
    """Return the cluster's time, with the clock of each of its `servers`, and `advice`."""
    measured = api.get("/api/v1/status").get("clock")
    if measured is None:
        raise OlderServer("the clocks of the servers")
    members = api.get("/api/v1/raft/peers")["items"]
    servers = _servers(measured, members)
    do_disagree = not measured["agreed"] and not lacks_measurements(measured, members)
    return {**measured, "servers": servers, "advice": _advice(do_disagree, servers)}


def wrong_clocks(measured: dict[str, Any]) -> list[dict[str, Any]]:
    """List the measured servers whose clock is more than `SKEW_MS` from the cluster's time."""
    return [each for each in measured["servers"] if abs(each["skew_ms"] or 0) > SKEW_MS]


def lacks_measurements(measured: dict[str, Any], members: list[dict[str, Any]]) -> bool:
    """Whether too few voters were measured for a majority, as at the start or without a quorum."""
    voters = {each["id"] for each in members if each["voter"]}
    known = voters & {each["id"] for each in measured["servers"]}
    return bool(voters) and len(known) <= len(voters) // 2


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

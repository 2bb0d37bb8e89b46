"""Compares the servers' wall clocks with the cluster's time."""

from typing import TypedDict, cast

from zlayer_native.client.http.client import Api
from zlayer_native.model.text import text
lazy from zlayer_native.client.generated.documents import ClusterTime, Member, ServerClock

#: Skew in milliseconds above which a clock counts as wrong. The servers use the same limit.
SKEW_MS = 5000


class ClockReading(TypedDict):
    """A server's clock. The figures are None if it has not been measured."""

    id: int
    skew_ms: int | None
    rtt_ms: int | None
    wall_ms: int | None
    state: str


class Clocks(TypedDict):
    """The cluster's time, each server's clock, and what to do about wrong clocks."""

    time_ms: int
    agreed: bool
    servers: list[ClockReading]
    advice: list[str]


def read_clocks(api: Api) -> Clocks:
    """Return the cluster's time, with the clock of each of its `servers`, and `advice`."""
    measured = api.overview_status()["clock"]
    members = api.servers_index()["items"]
    servers = _servers(measured, members)
    do_disagree = not measured["agreed"] and not lacks_measurements(measured, members)
    return {**measured, "servers": servers, "advice": _advice(do_disagree, servers)}


def wrong_clocks(measured: ClusterTime) -> list[ServerClock]:
    """List the measured servers whose clock is more than `SKEW_MS` from the cluster's time."""
    return [server for server in measured["servers"] if abs(server["skew_ms"] or 0) > SKEW_MS]


def lacks_measurements(measured: ClusterTime, members: list[Member]) -> bool:
    """Whether too few voters were measured for a majority, as at the start or without a quorum."""
    voters = {member["id"] for member in members if member["voter"]}
    known = voters & {server["id"] for server in measured["servers"]}
    return bool(voters) and len(known) <= len(voters) // 2


def _servers(measured: ClusterTime, members: list[Member]) -> list[ClockReading]:
    """List all servers by id, including members whose clock has not been measured."""
    wrong = {server["id"] for server in wrong_clocks(measured)}
    clocks = {server["id"]: server for server in measured["servers"]}
    listed: list[ClockReading] = []
    for server_id in sorted({*clocks, *(member["id"] for member in members)}):
        server = clocks.get(server_id) or {"skew_ms": None, "rtt_ms": None}
        skew_ms = clocks[server_id]["skew_ms"] if server_id in clocks else None
        state = "unknown" if skew_ms is None else "wrong" if server_id in wrong else "right"
        wall_ms = None if skew_ms is None else measured["time_ms"] + skew_ms
        reading = {**server, "id": server_id, "wall_ms": wall_ms, "state": state}
        listed.append(cast("ClockReading", reading))
    return listed


def _advice(do_disagree: bool, servers: list[ClockReading]) -> list[str]:
    """Return a line of advice for each problem; empty if all clocks are right."""
    lines = []
    if do_disagree:
        lines.append(
            "no majority of the servers' clocks agrees: the cluster's time runs independently "
            "until a majority does; synchronise the clocks with NTP"
        )
    for server in servers:
        if server["state"] == "wrong":
            skew_ms = server["skew_ms"] or 0
            side = "ahead" if skew_ms > 0 else "behind"
            skew = f"{text.span(abs(skew_ms))} {side}"
            lines.append(
                f"server {server['id']} is {skew}: check that NTP runs there and reaches its source"
                " (`timedatectl`, `chronyc tracking`); nothing has to be restarted once the clock "
                "is right"
            )
        elif server["state"] == "unknown":
            lines.append(
                f"server {server['id']} has not been measured: `zlayerd raft peers` shows whether"
                " it answers"
            )
    return lines

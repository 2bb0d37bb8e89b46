"""`zlayerd upgrade --finish`: releases the feature level, which gives up the way back."""

from __future__ import annotations

from zlayer_native.cli import output
from zlayer_native.cli.verbs.upgrade.daemons import read_servers, read_workers, wait_for
from zlayer_native.cli.verbs.upgrade.static_nodes import level_holders
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError

#: Seconds for which the level must stay the same. Servers reconsider it twice a second.
_STEADY_SECS = 2


def finish_upgrade(api: Api, wait_secs: float, *, dry_run: bool) -> None:
    """Release the feature level, and wait until it has risen.

    Raises:
        ApiError: a server is down, or the servers run different builds.
    """
    holders, servers = level_holders(api), read_servers(api)
    leader = max(servers, key=lambda server: server.is_leader)
    for server in servers:
        if reason := server.why_not_running(leader.build):
            raise ApiError(
                f"the upgrade is not complete: the leader runs {leader.build},"
                f" but {server} {reason}",
                hint="first run the upgrade again, with the wheel that all servers should have",
            )
    for worker in read_workers(api):
        if not worker.build.matches(leader.build):
            output.note(f"warning: {worker} still runs {worker.build}")
    if dry_run:
        output.plain_line(f"would release the feature level; all servers run {leader.build}")
        return

    def find_obstacle() -> str:
        levels = api.servers_feature_level()
        supported = min((server["max"] for server in levels["servers"]), default=0)
        return f"the level is still {levels['level']}" if levels["level"] < supported else ""

    for holder in holders:
        holder.servers_hold_feature_level({"held": False})
    if obstacle := wait_for(find_obstacle, wait_secs, steady_secs=_STEADY_SECS):
        raise ApiError(
            f"the feature level was released, but has not risen: {obstacle}",
            hint="`zlayerd raft feature-level show` lists the levels of each server",
        )
    level = api.servers_feature_level()["level"]
    output.plain_line(f"finished: all servers run {leader.build}, at feature level {level}")

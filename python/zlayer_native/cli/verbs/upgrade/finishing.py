"""`zlayerd upgrade --finish`: releases the feature level, which gives up the way back."""

import sys

from zlayer_native.cli import output
from zlayer_native.cli.output.confirm import confirm
from zlayer_native.cli.verbs.upgrade.daemons import read_servers, read_workers, wait_for
from zlayer_native.cli.verbs.upgrade.lock import UpgradeLock
from zlayer_native.cli.verbs.upgrade.restarts import find_restarting_daemons
from zlayer_native.cli.verbs.upgrade.service_watch import ServiceWatch
from zlayer_native.cli.verbs.upgrade.static_nodes import level_holders
from zlayer_native.cli.verbs.upgrade.stored_work import StoredWork, describe_switch
from zlayer_native.cli.verbs.upgrade.trial_service import remove_trials
from zlayer_native.cli.verbs.upgrade.wheel import Build
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
from zlayer_native.model.scalars.projects import shown
from zlayer_native.model.views.verdicts import verdict_of, verdict_text

#: Seconds for which the level must stay the same. Servers reconsider it twice a second.
_STEADY_SECS = 2


def finish_upgrade(
    api: Api, lock: UpgradeLock, *, wait_secs: float, watch_secs: float, dry_run: bool, yes: bool
) -> None:
    """Report what is wrong in the cluster, release the feature level, and wait until it has risen.

    Raises:
        ApiError: a server is down, the servers run different builds, or nobody has confirmed the
            problems.
    """
    holders, build = level_holders(api), _common_build(api)
    for worker in read_workers(api):
        if not worker.build.matches(build):
            output.note(f"warning: {worker} still runs {worker.build}")
    is_held = any(holder.servers_feature_level()["held"] for holder in holders)
    has_problems = _warn_of_problems(api, watch_secs if is_held else 0)
    if is_held:
        level = min(holder.servers_feature_level()["level"] for holder in holders)
        for sentence in filter(None, map(describe_switch, StoredWork(api).on_hosts(level))):
            output.note(sentence)
    if dry_run:
        output.plain_line(f"would release the feature level; all servers run {build}")
        return
    if has_problems and is_held and not yes:
        if not sys.stdin.isatty():
            raise ApiError(
                "the cluster has problems, and --finish can't be undone; nothing was changed",
                hint="repair them, go back with the previous wheel, or pass --yes",
            )
        confirm("You can't go back afterwards. Finish anyway?", refused="nothing was changed")

    def find_obstacle() -> str:
        levels = api.servers_feature_level()
        supported = min((server["max"] for server in levels["servers"]), default=0)
        return f"the level is still {levels['level']}" if levels["level"] < supported else ""

    lock.confirm()
    remove_trials(api)
    for holder in holders:
        holder.servers_hold_feature_level({"held": False})
    if obstacle := wait_for(find_obstacle, wait_secs, steady_secs=_STEADY_SECS):
        raise ApiError(
            f"the feature level was released, but has not risen: {obstacle}",
            hint="`zlayerd raft feature-level show` lists the levels of each server",
        )
    level = api.servers_feature_level()["level"]
    output.plain_line(f"finished: all servers run {build}, at feature level {level}")


def _common_build(api: Api) -> Build:
    servers = read_servers(api)
    leader = max(servers, key=lambda server: server.is_leader)
    for server in servers:
        if reason := server.why_not_running(leader.build):
            raise ApiError(
                f"the upgrade is not complete: the leader runs {leader.build},"
                f" but {server} {reason}",
                hint="first run the upgrade again, with the wheel that all servers should have",
            )
    return leader.build


def _warn_of_problems(api: Api, watch_secs: float) -> bool:
    """Name the unhealthy services and the restarting daemons; return whether there are any."""
    has_problems = False
    for service in ServiceWatch(api).summaries():
        if (verdict := verdict_of(service))["alarm"]:
            output.note(f"warning: service {shown(service['name'])} is {verdict_text(verdict)}")
            has_problems = True
    for problem in find_restarting_daemons(api, watch_secs):
        output.note(f"warning: {problem}")
        has_problems = True
    return has_problems

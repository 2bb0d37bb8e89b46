"""`zlayerd status` for a leader of a release before 0.2.0, which gives no verdicts.

These are the checks of those releases. Finding nothing makes the health `unknown`, not `ok`.
"""

from __future__ import annotations

from collections.abc import Mapping
from http import HTTPStatus
from typing import Any

from zlayer_native.cli import output
from zlayer_native.client.admin.clocks import wrong_clocks
from zlayer_native.client.following.backend import is_passing
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.compat import OlderServer
from zlayer_native.client.http.paging import read_list
from zlayer_native.client.http.paths import JOBS, SERVICES
from zlayer_native.errors import ApiError

#: Milliseconds after which a silent server counts as not answering.
_SILENT_MS = 2000
#: Services, and jobs, that are named; the others are counted.
_NAMED_MAX = 5
#: Feature level from which there are jobs.
_JOBS_LEVEL = 4


def health_of_older(api: Api, found: dict[str, Any], servers: dict[str, Any]) -> dict[str, Any]:
    """Return the part of `/api/v1/cluster/health` that `status` shows.

    Raises:
        ApiError: the server refuses for good.
    """
    alarms = _of_cluster(found, servers)
    if servers["items"] and servers["leader"] is None:
        health, alarms = "down", ["there is no leader", *alarms]
    else:
        alarms += _of_work(api, "service", SERVICES)
        if found.get("feature_level", {}).get("level", 0) >= _JOBS_LEVEL:
            alarms += _of_work(api, "job", JOBS)
        health = "degraded" if alarms else "unknown"
    reason = ", ".join(alarms) or "a release before 0.2.0 leads; its own checks find nothing wrong"
    return {
        "verdict": {"health": health, "reason": reason, "alarm": bool(alarms)},
        "alarms": alarms,
        "findings": [],
        "servers": [{"id": one, "verdict": {"health": "down"}} for one in _silent(servers)],
        "by_leader": False,
    }


def _silent(servers: dict[str, Any]) -> list[int]:
    leader = servers["leader"]
    others = [each for each in servers["items"] if leader not in (None, each["id"])]
    return [
        each["id"]
        for each in others
        if each["silent_ms"] is None or each["silent_ms"] > _SILENT_MS or each.get("refused")
    ]


def _of_cluster(found: dict[str, Any], servers: dict[str, Any]) -> list[str]:
    workers = found["workers"]
    reasons = [f"{workers[name]} {name}" for name in ("Suspect", "Unreachable") if workers[name]]
    if found["expiry_held"]:
        reasons.append("expiry is held: more leases came due at once than is plausible")
    if found.get("other_leaders"):
        listed = " and ".join(map(str, sorted([servers["leader"], *found["other_leaders"]])))
        reasons.append(f"the network is partitioned: nodes {listed} each lead a partition")
    if servers.get("peer_lists"):
        reasons.append("a change of cluster.peers is under way")
    reasons += [f"server {one} does not answer" for one in _silent(servers)]
    wrong = wrong_clocks(found["clock"]) if "clock" in found else []
    reasons += [f"the clock of server {each['id']} is wrong" for each in wrong]
    return reasons + [
        f"server {each['id']} has enrolled and is not reached at {each['raft_addr']}"
        for each in servers.get("joining", ())
    ]


def _of_work(api: Api, kind: str, path: str) -> list[str]:
    try:
        items = read_list(api, path, {}, first="", id_of=lambda one: str(one["name"]))["items"]
    except ApiError as error:
        if error.code == "not_allowed":
            output.note(f"{kind}s are not checked: this API token may not read them")
        elif is_passing(error):
            return [f"{kind}s could not be checked: {error}"]
        elif not isinstance(error, OlderServer) and error.status != HTTPStatus.NOT_FOUND:
            raise
        return []
    trouble = _of_service if kind == "service" else _of_job
    items.sort(key=lambda one: one.get("ready", 0) > 0)  # Those that are down come first.
    reasons = [f"{kind} {one['name']} {told}" for one in items if (told := trouble(one))]
    if len(reasons) > _NAMED_MAX:
        reasons[_NAMED_MAX:] = [f"{len(reasons) - _NAMED_MAX} more in `zlayerd {kind} ls`"]
    return reasons


def _of_service(service: Mapping[str, Any]) -> str | None:
    if service["intent"] != "run":
        return None
    ready, wanted = service["ready"], service["wanted"]
    if wanted and not ready:
        return f"is down (0 of {wanted} ready)"
    # An update may take replicas away for a while.
    is_updating = service["phase"] in ("rolling", "rolling_back") and not service["paused"]
    if ready < wanted and not is_updating:
        return f"has {ready} of {wanted} replicas ready"
    return "has a failed update that is held" if service["phase"] == "held" else None


def _of_job(job: Mapping[str, Any]) -> str | None:
    if not job["schedule"]:
        return None
    if job["last_result"] == "failed":
        return "failed its last run"
    has_missed = (job["last_missed_ms"] or 0) > (job["last_success_ms"] or 0)
    return "does not keep its schedule" if has_missed else None

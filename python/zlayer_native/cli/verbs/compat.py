"""`zlayerd status` for a leader of a release before 0.2.0, which gives no verdicts.

These are the checks of those releases. Finding nothing makes the health `unknown`, not `ok`.
"""

from __future__ import annotations

from collections.abc import Callable
from http import HTTPStatus
from typing import TYPE_CHECKING, cast

from zlayer_native.cli import output
from zlayer_native.client.admin.clocks import wrong_clocks
from zlayer_native.client.following.backend import is_transient
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.compat import OlderServer
from zlayer_native.client.http.paging import list_jobs, list_services
from zlayer_native.errors import ApiError

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import (
        ClusterHealth,
        JobSummary,
        ServerList,
        ServiceSummary,
        Status,
    )

#: Milliseconds after which a silent server counts as not answering.
_SILENT_MS = 2000
#: Maximum number of services, and of jobs, that are listed by name.
_NAMED_MAX = 5
#: Feature level from which there are jobs.
_JOBS_LEVEL = 4


def health_of_older(api: Api, status: Status, servers: ServerList) -> ClusterHealth:
    """Return the part of `/api/v1/cluster/health` that `status` shows.

    Raises:
        ApiError: the server returned a permanent error.
    """
    alarms = _cluster_problems(status, servers)
    if servers["items"] and servers["leader"] is None:
        health, alarms = "down", ["there is no leader", *alarms]
    else:
        alarms += _workload_problems("service", lambda: _service_problems(api))
        if "feature_level" in status and status["feature_level"]["level"] >= _JOBS_LEVEL:
            alarms += _workload_problems("job", lambda: _job_problems(api))
        health = "degraded" if alarms else "unknown"
    reason = ", ".join(alarms) or "a release before 0.2.0 leads; its own checks find nothing wrong"
    partial_health = {
        "verdict": {"health": health, "reason": reason, "alarm": bool(alarms)},
        "alarms": alarms,
        "findings": [],
        "servers": [
            {"id": server, "verdict": {"health": "down"}} for server in _silent_server_ids(servers)
        ],
        "by_leader": False,
    }
    return cast("ClusterHealth", partial_health)


def _silent_server_ids(servers: ServerList) -> list[int]:
    leader = servers["leader"]
    others = [server for server in servers["items"] if leader not in (None, server["id"])]
    return [
        other["id"]
        for other in others
        if other["silent_ms"] is None or other["silent_ms"] > _SILENT_MS or other.get("refused")
    ]


def _cluster_problems(status: Status, servers: ServerList) -> list[str]:
    workers = status["workers"]
    reasons = [f"{workers[name]} {name}" for name in ("Suspect", "Unreachable") if workers[name]]
    if status["expiry_held"]:
        reasons.append("expiry is held: more leases came due at once than is plausible")
    if status.get("other_leaders"):
        listed = " and ".join(
            map(str, sorted(filter(None, [servers["leader"], *status["other_leaders"]])))
        )
        reasons.append(f"the network is partitioned: nodes {listed} each lead a partition")
    if servers.get("peer_lists"):
        reasons.append("a change of cluster.peers is under way")
    reasons += [f"server {server} does not answer" for server in _silent_server_ids(servers)]
    wrong = wrong_clocks(status["clock"]) if "clock" in status else []
    reasons += [f"the clock of server {server['id']} is wrong" for server in wrong]
    return reasons + [
        f"server {server['id']} has enrolled and is not reached at {server['raft_addr']}"
        for server in servers.get("joining", ())
    ]


def _workload_problems(kind: str, read_problems: Callable[[], list[str]]) -> list[str]:
    try:
        reasons = [f"{kind} {problem}" for problem in read_problems()]
    except ApiError as error:
        if error.code == "not_allowed":
            output.note(f"{kind}s are not checked: this API token may not read them")
        elif is_transient(error):
            return [f"{kind}s could not be checked: {error}"]
        elif not isinstance(error, OlderServer) and error.status != HTTPStatus.NOT_FOUND:
            raise
        return []
    if len(reasons) > _NAMED_MAX:
        reasons[_NAMED_MAX:] = [f"{len(reasons) - _NAMED_MAX} more in `zlayerd {kind} ls`"]
    return reasons


def _service_problems(api: Api) -> list[str]:
    down_first = sorted(list_services(api)["items"], key=lambda service: service["ready"] > 0)
    return [
        f"{service['name']} {problem}"
        for service in down_first
        if (problem := _describe_service_problem(service))
    ]


def _job_problems(api: Api) -> list[str]:
    jobs = list_jobs(api)["items"]
    return [f"{job['name']} {problem}" for job in jobs if (problem := _describe_job_problem(job))]


def _describe_service_problem(service: ServiceSummary) -> str | None:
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


def _describe_job_problem(job: JobSummary) -> str | None:
    if not job["schedule"]:
        return None
    if job["last_result"] == "failed":
        return "failed its last run"
    has_missed = (job["last_missed_ms"] or 0) > (job["last_success_ms"] or 0)
    return "does not keep its schedule" if has_missed else None

"""The services with their health, and their sums."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from typing import TypedDict, get_args

from zlayer_native._bridge.generated.services import HealthState, ServiceSummary
from zlayer_native._bridge.server import Server
from zlayer_native.verdicts import verdict_of

#: Worst first.
HEALTHS: tuple[HealthState, ...] = get_args(HealthState)

_PAGE = 1000


class ServiceRow(ServiceSummary):
    """A summary of a service, with its health."""

    #: The health of its `verdict`.
    health: HealthState


class ServiceCounts(TypedDict):
    """Service counts by health, and replica counts of the services that are not stopped."""

    total: int
    down: int
    failed: int
    degraded: int
    unknown: int
    updating: int
    ok: int
    stopped: int
    replicas_ready: int
    replicas_wanted: int


def row_of(service: ServiceSummary) -> ServiceRow:
    """Make the row of a service."""
    verdict = verdict_of(service)
    return {**service, "verdict": verdict, "health": verdict["health"]}


def counts_of(rows: Collection[ServiceRow]) -> ServiceCounts:
    """Add services up."""
    by_health = Counter(row["health"] for row in rows)
    running = [row for row in rows if row["intent"] == "run"]
    return {
        "total": len(rows),
        "down": by_health["down"],
        "failed": by_health["failed"],
        "degraded": by_health["degraded"],
        "unknown": by_health["unknown"],
        "updating": by_health["updating"],
        "ok": by_health["ok"],
        "stopped": by_health["stopped"],
        "replicas_ready": sum(row["ready"] for row in running),
        "replicas_wanted": sum(row["wanted"] for row in running),
    }


async def list_services(core: Server) -> dict[str, ServiceRow]:
    """Ask the leader for all services, in order of name.

    Raises:
        NoLeader: no server leads.
    """
    rows: dict[str, ServiceRow] = {}
    after = ""
    while True:
        page = (await core.admin_request({"services": {"after": after, "limit": _PAGE}}))["items"]
        rows.update((service["name"], row_of(service)) for service in page)
        if len(page) < _PAGE:
            return rows
        after = page[-1]["name"]

"""The health of services in one word each, and their sums."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from typing import Literal, TypeAlias, TypedDict, get_args

from zlayer_native._bridge.generated.services import ServiceSummary
from zlayer_native._bridge.server import Server

#: Worst first. `failed`: the last update is held, or was rolled back.
Health: TypeAlias = Literal["down", "failed", "degraded", "updating", "ok", "stopped"]
HEALTHS: tuple[Health, ...] = get_args(Health)

_PAGE = 1000


class ServiceRow(ServiceSummary):
    """A summary of a service, with its health."""

    #: `down`: no replica is healthy; `failed`: the last update is on hold or was rolled back;
    #: `degraded`: some replicas are missing.
    health: Health


class ServiceCounts(TypedDict):
    """Service counts by health, and replica counts of the services that are not stopped."""

    total: int
    down: int
    failed: int
    degraded: int
    updating: int
    ok: int
    stopped: int
    replicas_ready: int
    replicas_wanted: int


def health_of(service: ServiceSummary) -> Health:
    """Sum a service up in a word."""
    if service["intent"] != "run":
        return "stopped"
    # A first rollout begins without replicas; it is in trouble only if they have no place.
    if service["phase"] in ("rolling", "rolling_back") and not service["pending"]:
        return "updating"
    if service["wanted"] and not service["ready"]:
        return "down"
    if service["phase"] in ("held", "rolled_back"):
        return "failed"
    return "degraded" if service["ready"] < service["wanted"] or service["pending"] else "ok"


def counts_of(rows: Collection[ServiceRow]) -> ServiceCounts:
    """Add services up."""
    by_health = Counter(row["health"] for row in rows)
    running = [row for row in rows if row["health"] != "stopped"]
    return {
        "total": len(rows),
        "down": by_health["down"],
        "failed": by_health["failed"],
        "degraded": by_health["degraded"],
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
        for service in page:
            rows[service["name"]] = {**service, "health": health_of(service)}
        if len(page) < _PAGE:
            return rows
        after = page[-1]["name"]

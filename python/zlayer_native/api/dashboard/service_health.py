"""The health of services, and counts by health."""

from collections import Counter
from collections.abc import Collection
from typing import TypedDict, cast, get_args

from zlayer_native.model.generated.services import HealthState, ServiceSummary
from zlayer_native.model.views.verdicts import ready_of, verdict_of

#: Worst first.
HEALTHS: tuple[HealthState, ...] = get_args(HealthState)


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


def health_of(service: ServiceSummary) -> HealthState:
    """Return a service's health state."""
    return verdict_of(service)["health"]


def counts_of(services: Collection[ServiceSummary]) -> ServiceCounts:
    """Count services by health, and sum their replicas."""
    by_health = Counter(map(health_of, services))
    running = [service for service in services if service["intent"] == "run"]
    counts: dict[str, int] = {
        "total": len(services),
        **{health: by_health[health] for health in HEALTHS},
        "replicas_ready": sum(map(ready_of, running)),
        "replicas_wanted": sum(service["wanted"] for service in running),
    }
    return cast("ServiceCounts", counts)

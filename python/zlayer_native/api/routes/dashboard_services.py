"""Handlers of `/api/v1/dashboard/services`: search services, and page through their replicas.

Responses may be a second or two old.
"""

from collections import Counter
from typing import Any, TypedDict

from pydantic import Field
from starlette.requests import Request

from zlayer_native.api.dashboard import paging
from zlayer_native.api.dashboard.live_view import view_of
from zlayer_native.api.dashboard.search import ServiceSearch
from zlayer_native.api.messages import fields
from zlayer_native.api.messages.answers import Json, pick_fields
from zlayer_native.api.routes.services import service_name
from zlayer_native.model.generated import services
from zlayer_native.model.views.verdicts import verdict_of
from zlayer_native.model.workload.network import published_from_spec

#: Maximum number of former replicas, and of waits, in a response.
_LISTED_MAX = 50


class ServiceRow(services.ServiceSummary):
    """A summary of a service, with its health."""

    #: The health of its `verdict`.
    health: services.HealthState


class ServicesFound(paging.Position):
    """A page of services."""

    items: list[ServiceRow]
    #: Number of services with each health value that match the other filters.
    counts: dict[str, int]
    #: Whether the items are stale because no leader responds.
    stale: bool


class ReplicaSearch(paging.Window):
    """Which replicas to list."""

    #: Only replicas in one of these states.
    state: fields.SomeOf[services.ReplicaState] = Field(default_factory=list)
    #: Only replicas that can receive requests.
    endpoints: fields.Switch = False


class VersionCount(TypedDict):
    """The replicas of one version."""

    version: int
    replicas: int
    healthy: int


class ServiceWithReplicas(ServiceRow, paging.Position):
    """A service with a page of its replicas."""

    versions: list[services.VersionView]
    replicas: list[services.ReplicaView]
    #: The last 50 replicas that ended, newest last.
    former: list[services.FormerReplica]
    #: What the service is waiting for, with deadlines; only the first 50 entries.
    waits: list[str]
    #: Number of changes queued behind another change.
    changes_waiting: int
    #: Why replicas cannot be placed.
    reasons: list[services.ReasonCount]
    #: Number of replicas in each state.
    counts: dict[str, int]
    by_version: list[VersionCount]
    #: Number of endpoints.
    endpoints: int
    #: Its published ports, as in the service file.
    publish: list[str]


class ReasonSearch(paging.Window):
    """Which nodes to list."""

    #: Only nodes with this `reason`.
    reason: paging.Text = ""


class ReasonsFound(paging.Position):
    """A page of the nodes on which no more replicas can be placed, sorted by id."""

    items: list[services.NodeReason]
    #: Number of such nodes for each reason.
    counts: dict[str, int]


async def index(request: Request, query: ServiceSearch) -> Json[ServicesFound]:
    """Search and sort services; return one page and the counts by health.

    An alias of a search of `GET /api/v1/services`.
    """
    found = await query.find(request)
    return Json(pick_fields(ServicesFound, {**found, "items": list(map(_row_of, found["items"]))}))


async def show(request: Request, query: ReplicaSearch) -> Json[ServiceWithReplicas]:
    """Get a service, with its replica counts and a page of its replicas."""
    service, counts = await _read(request, why=False)
    replicas = service["replicas"]
    if query.state:
        replicas = [replica for replica in replicas if replica["state"] in query.state]
    if query.endpoints:
        replicas = [replica for replica in replicas if replica.get("is_endpoint")]
    page = query.page(replicas)
    lists = {
        "replicas": page["items"],
        "former": service["former"][-_LISTED_MAX:],
        "waits": service["waits"][:_LISTED_MAX],
        "publish": published_from_spec(service["spec"]),
    }
    return Json(pick_fields(ServiceWithReplicas, {**_row_of(service), **counts, **page, **lists}))


async def why(request: Request, query: ReasonSearch) -> Json[ReasonsFound]:
    """List the nodes on which no more replicas can be placed, each with the reason."""
    service, _ = await _read(request, why=True)
    nodes = [node for node in service["nodes"] if query.reason in ("", node["reason"])]
    return Json(
        {**query.page(nodes), "counts": Counter(node["reason"] for node in service["nodes"])}
    )


def _row_of(service: services.ServiceSummary) -> ServiceRow:
    verdict = verdict_of(service)
    return {**service, "verdict": verdict, "health": verdict["health"]}


async def _read(request: Request, *, why: bool) -> tuple[services.ServiceView, dict[str, Any]]:
    """Read a service from the leader and count its replicas. All open pages share the read."""
    name, view = service_name(request), view_of(request)

    async def read() -> tuple[services.ServiceView, dict[str, Any]]:
        service = await view.core.admin_request({"service": {"name": name, "why": why}})
        return service, _counts(service["replicas"])

    return await view.reads.get((name, why, view.services.listings), read)


def _counts(replicas: list[services.ReplicaView]) -> dict[str, Any]:
    """Return the fields of a `ServiceWithReplicas` that count replicas."""
    versions = Counter(replica["version"] for replica in replicas)
    healthy = Counter(replica["version"] for replica in replicas if replica["state"] == "healthy")
    return {
        "counts": Counter(replica["state"] for replica in replicas),
        "by_version": [
            VersionCount(version=version, replicas=count, healthy=healthy[version])
            for version, count in sorted(versions.items())
        ],
        "endpoints": sum(replica.get("is_endpoint", False) for replica in replicas),
    }

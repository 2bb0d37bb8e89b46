"""Handlers of `/api/v1/dashboard/services`: a sortable list, and one service of any size."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from operator import itemgetter
from typing import Annotated, Literal, cast, get_args

from pydantic import Field
from starlette.requests import Request

from zlayer_native._bridge.generated.services import (
    FormerReplica,
    HealthState,
    NodeReason,
    ReasonCount,
    ReplicaState,
    ReplicaView,
    VersionView,
)
from zlayer_native._bridge.server import Server
from zlayer_native.api import fields
from zlayer_native.api.answers import Json
from zlayer_native.api.dashboard import paging
from zlayer_native.api.dashboard.counted_service import CountedService, VersionCount, read_counted
from zlayer_native.api.dashboard.live_view import Dashboard
from zlayer_native.api.dashboard.service_health import HEALTHS, ServiceRow, row_of
from zlayer_native.api.dashboard.shared_reads import SharedReads
from zlayer_native.api.problem import Problem
from zlayer_native.api.routes.services import service_name

#: Former replicas, and waits, that an answer names.
_LISTED_MAX = 50

_STATES: tuple[ReplicaState, ...] = get_args(ReplicaState)

_KEYS: dict[str, Callable[[ServiceRow], int]] = {
    "health": lambda row: HEALTHS.index(row["health"]),
    "wanted": itemgetter("wanted"),
    "ready": itemgetter("ready"),
    "version": itemgetter("version"),
}


class ServiceSearch(paging.Listing):
    """Which services to list, and in which order."""

    #: What to sort by; `health` puts the worst first.
    sort: Annotated[
        Literal["name", "health", "wanted", "ready", "version"],
        fields.Expected("name, health, wanted, ready or version"),
    ] = "name"
    #: Only services with one of these health values.
    health: list[Annotated[HealthState, fields.Expected(f"one of {', '.join(HEALTHS)}")]] = Field(
        default_factory=list
    )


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
    state: list[Annotated[ReplicaState, fields.Expected(f"one of {', '.join(_STATES)}")]] = Field(
        default_factory=list
    )
    #: Only replicas that can receive requests.
    endpoints: fields.Switch = False


class ServiceWithReplicas(ServiceRow, paging.Position):
    """A service with a page of its replicas."""

    versions: list[VersionView]
    replicas: list[ReplicaView]
    #: The last 50 replicas that ended, newest last.
    former: list[FormerReplica]
    #: What the service is waiting for, with deadlines; only the first 50 entries.
    waits: list[str]
    #: Number of changes queued behind another change.
    changes_waiting: int
    #: Why replicas cannot be placed.
    reasons: list[ReasonCount]
    #: Number of replicas in each state.
    counts: dict[str, int]
    by_version: list[VersionCount]
    #: Number of endpoints.
    endpoints: int


class ReasonSearch(paging.Window):
    """Which nodes to list."""

    #: Only nodes with this `reason`.
    reason: paging.Search = ""


class ReasonsFound(paging.Position):
    """A page of the nodes on which no more replicas can be placed, sorted by id."""

    items: list[NodeReason]
    #: Number of such nodes for each reason.
    counts: dict[str, int]


class DashboardServices:
    """Handlers of the dashboard's pages of services. Answers may be a second or two old."""

    def __init__(self, core: Server, dashboard: Dashboard) -> None:
        self._dashboard = dashboard
        self._core = core
        self._reads = SharedReads[CountedService]()

    async def index(self, request: Request, query: ServiceSearch) -> Json[ServicesFound]:
        """Search and sort services; return one page and the counts by health."""
        services = self._dashboard.view().services
        await services.wait_listed()
        if services.counts is None:
            raise Problem(
                503, "no_leader", "no leader answered, so services can't be listed", "try again"
            )
        text = query.q.lower()
        rows = [row for name, row in services.rows.items() if text in name.lower()]
        counts = Counter(row["health"] for row in rows)
        if query.health:
            rows = [row for row in rows if row["health"] in query.health]
        if query.sort in _KEYS:
            rows.sort(key=_KEYS[query.sort])
        items = paging.fitting(query.of(rows))
        page: ServicesFound = {
            **query.position(len(items), len(rows)),
            "items": items,
            "counts": {health: counts[health] for health in HEALTHS},
            "stale": services.is_stale,
        }
        return paging.answer(page)

    async def show(self, request: Request, query: ReplicaSearch) -> Json[ServiceWithReplicas]:
        """Get a service, with its replica counts and a page of its replicas."""
        service = await self._read(request, why=False)
        view = service.view
        replicas = view["replicas"]
        if query.state:
            replicas = [one for one in replicas if one["state"] in query.state]
        if query.endpoints:
            replicas = [one for one in replicas if one.get("is_endpoint")]
        items = paging.fitting(query.of(replicas))
        kept = ServiceWithReplicas.__annotations__
        shown = {
            **{key: value for key, value in row_of(view).items() if key in kept},
            **query.position(len(items), len(replicas)),
            "replicas": items,
            "former": view["former"][-_LISTED_MAX:],
            "waits": view["waits"][:_LISTED_MAX],
            "counts": service.by_state,
            "by_version": service.by_version,
            "endpoints": service.endpoints,
        }
        return paging.answer(cast("ServiceWithReplicas", shown))

    async def why(self, request: Request, query: ReasonSearch) -> Json[ReasonsFound]:
        """List the nodes on which no more replicas can be placed, each with the reason."""
        nodes = (await self._read(request, why=True)).view["nodes"]
        counts = Counter(one["reason"] for one in nodes)
        if query.reason:
            nodes = [one for one in nodes if one["reason"] == query.reason]
        items = paging.fitting(query.of(nodes))
        position = query.position(len(items), len(nodes))
        page: ReasonsFound = {**position, "items": items, "counts": dict(counts)}
        return paging.answer(page)

    async def _read(self, request: Request, *, why: bool) -> CountedService:
        name = service_name(request)
        key = (name, why, self._dashboard.view().services.listings)
        return await self._reads.get(key, lambda: read_counted(self._core, name, why=why))

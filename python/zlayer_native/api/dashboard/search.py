"""Searching and sorting of nodes, services and jobs: the parameters and the results.

The ordinary lists and their aliases below `/api/v1/dashboard` both use this module.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from operator import itemgetter
from typing import Annotated, Any, Literal, TypedDict, get_args

from pydantic import Field
from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native.api.dashboard import paging
from zlayer_native.api.dashboard.leader_list import (
    LIST_SECS,
    LeaderList,
    no_listing_problem,
    wait_for,
)
from zlayer_native.api.dashboard.live_view import LiveView, view_for_listing, view_of
from zlayer_native.api.dashboard.node_index import STATES, NodeSort
from zlayer_native.api.dashboard.service_health import HEALTHS, health_of
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.links import next_page
from zlayer_native.api.operations.node_observations import observe
from zlayer_native.api.security import access
from zlayer_native.model.generated.jobs import JobSummary
from zlayer_native.model.generated.services import HealthState, ServiceSummary
from zlayer_native.model.generated.views import NodesPage, NodeState
from zlayer_native.model.scalars.projects import SEPARATOR

#: Ordered by urgency, the most urgent first.
JobState = Literal[
    "failed", "running", "cancelling", "queued", "scheduled", "succeeded", "cancelled"
]


class Searched(TypedDict, total=False):
    """The fields that a search result has besides those of a plain page."""

    #: In a search: number of items that match all filters.
    total: int
    #: In a search: offset of the next page; null on the last page.
    next_offset: int | None
    #: In a search: number of items in each state (for services, with each health) that match the
    #: other filters.
    counts: dict[str, int]


class SearchedCopy(Searched, total=False):
    """The extra fields of a search of services or jobs, which reads a cached list."""

    #: In a search: whether the items are stale because no leader responds.
    stale: bool


class NodesListed(NodesPage, Searched):
    """A page of nodes, sorted by id unless `sort` says otherwise."""


class _SearchResult[T](SearchedCopy):
    items: list[T]
    revision: int


class Search(paging.Window):
    """Query parameters for searching, sorting and paging a list."""

    #: Only items whose name contains this text (case-insensitive); for jobs, also whose `title`.
    q: paging.Text = ""
    #: Sort direction.
    order: Annotated[Literal["asc", "desc"], fields.Expected("asc or desc")] = "asc"

    def of[T](self, items: Sequence[T]) -> Sequence[T]:
        """Return the requested slice in the requested order. `items` must be ascending."""
        return super().of(items if self.order == "asc" else items[::-1])

    def is_search(self, *plain: str) -> bool:
        """Whether the query has a parameter other than `after`, `limit` and those in `plain`.

        Raises:
            Problem: a search parameter is combined with `after`, which needs the plain order.
        """
        given = self.model_fields_set - {"after", "limit", "all_projects", *plain}
        if given and "after" in self.model_fields_set:
            reason = f"can't be combined with {min(given)}; a search is paged with offset"
            raise parsing.invalid_field("after", reason)
        return bool(given)

    async def _find_in[Row: ServiceSummary | JobSummary](
        self,
        request: Request,
        listed: LeaderList[Row],
        state_of: Callable[[Row], str],
        states: Sequence[str],
        wanted: Collection[str],
        sort: str,
        owner: str = "",
    ) -> _SearchResult[Row]:
        """Search services or jobs. `states` lists all possible states, the worst first."""
        await wait_for(listed.was_tried, LIST_SECS)
        if not listed.listings:
            raise no_listing_problem(listed.kind)
        text = self.q.lower()
        in_name = text.replace("/", SEPARATOR)  # Users type `vision/web`.

        def is_in_title(row: Row) -> bool:
            return text in str(row.get("title") or "").lower()

        # A search must not confirm a guess of what the caller is not shown.
        rows = [
            row
            for name, row in listed.rows.items()
            if in_name in name.lower()
            or (is_in_title(row) and is_in_title(access.shown_rows(request, [row])[0]))
        ]
        if owner:
            rows = [row for row in rows if row.get("owner") == owner]
        counts = Counter(map(state_of, rows))
        if wanted:
            rows = [row for row in rows if state_of(row) in wanted]
        if sort in ("health", "state"):
            rows.sort(key=lambda row: states.index(state_of(row)))
        else:
            rows.sort(key=_activity_sort_key if sort == "activity" else itemgetter(sort))
        return {
            **self.page_with(access.shown_rows(request, [*self.of(rows)]), len(rows)),
            "revision": listed.revision,
            "counts": {state: counts[state] for state in states},
            "stale": listed.is_stale,
        }


class NodeSearch(Search):
    """Which nodes to list, and in which order."""

    #: What to sort by; `state` puts the worst first.
    sort: Annotated[NodeSort, fields.Expected("id, name, state, since, replicas or version")] = "id"
    #: Only nodes in one of these states.
    state: fields.SomeOf[NodeState] = Field(default_factory=list)
    #: Only nodes that are cordoned, or only those that are not.
    cordoned: Annotated[bool | None, Field(strict=True), fields.Expected("true or false")] = None

    async def find(
        self, request: Request, selector: str, labels: Mapping[str, str], *, is_shared: bool = True
    ) -> NodesListed:
        """Search the nodes that match a selector and have these labels; `q` also finds an id.

        With `is_shared`, the result may be cached from the same request up to a second ago.
        """
        view = view_of(request)
        await view.nodes.refresh()
        if not is_shared:
            return await self._read(view, selector, labels)
        key = (request.url.path, request.url.query, view.nodes.changes, view.services.listings)
        return await view.reads.get(key, lambda: self._read(view, selector, labels))

    async def _read(self, view: LiveView, selector: str, labels: Mapping[str, str]) -> NodesListed:
        replicas: dict[int, int] = {}
        if self.sort == "replicas":
            pairs = await view.core.admin_request({"replica_counts": {}})
            replicas = dict(pairs)
        rows, counts = view.nodes.find(
            text=self.q,
            selector=selector,
            labels=labels,
            cordoned=self.cordoned,
            states=self.state,
            sort=self.sort,
            replicas_on=lambda node_id: replicas.get(node_id, 0),
        )
        # Read an empty page, only to get its revision and consistency fields.
        empty = parse(view.core.nodes({"after_id": fields.ID_MAX}))
        nodes = [parse(document) for row in self.of(rows) if (document := view.core.node(row.id))]
        await observe(view.core, nodes)
        by_state: dict[str, int] = {state: counts[state] for state in STATES}
        return {**empty, **self.page_with(nodes, len(rows)), "counts": by_state}


class ServiceSearch(Search, parsing.AcrossProjects):
    """Which services to list, and in which order."""

    #: What to sort by; `health` puts the worst first.
    sort: Annotated[
        Literal["name", "health", "wanted", "ready", "version"],
        fields.Expected("name, health, wanted, ready or version"),
    ] = "name"
    #: Only services with one of these health values.
    health: fields.SomeOf[HealthState] = Field(default_factory=list)

    async def find(self, request: Request) -> _SearchResult[ServiceSummary]:
        """Search the cached list of services, which may be a second or two old."""
        services = view_for_listing(request, self).services
        return await self._find_in(request, services, health_of, HEALTHS, self.health, self.sort)


class JobSearch(Search, parsing.AcrossProjects):
    """Which jobs to list, and in which order."""

    #: What to sort by. `state` puts failed and running jobs first. `activity` puts running jobs
    #: first and waiting ones next, and within each group the newest.
    sort: Annotated[
        Literal["name", "state", "activity"], fields.Expected("name, state or activity")
    ] = "name"
    #: Only jobs in one of these states.
    state: fields.SomeOf[JobState] = Field(default_factory=list)
    #: Only jobs whose `owner` is the token with this name.
    owner: paging.Text = ""

    async def find(self, request: Request) -> _SearchResult[JobSummary]:
        """Search the cached list of jobs, which may be a second or two old."""
        jobs = view_for_listing(request, self).jobs
        return await self._find_in(
            request, jobs, job_state, get_args(JobState), self.state, self.sort, self.owner
        )


def job_state(job: JobSummary) -> JobState:
    """Return the state of a job's newest run; `scheduled` if it has none."""
    return job["run"]["state"] if job["run"] else "scheduled"


def _activity_sort_key(job: Any) -> tuple[int, int]:
    run = job["run"]
    if run is None:
        return 3, 0
    if run["ended_ms"]:
        return 2, -run["ended_ms"]
    return int(run["state"] == "queued"), -run["created_ms"]


def next_link(request: Request, found: Searched) -> dict[str, str]:
    """Return the header that leads to the next page of a search; none on the last page."""
    offset = found["next_offset"]
    return {} if offset is None else next_page(request, 1, [offset], "offset")

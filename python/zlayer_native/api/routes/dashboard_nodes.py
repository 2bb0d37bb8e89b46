"""Handlers of `/api/v1/dashboard` for nodes: the map, a sortable list, and a node's replicas."""

from __future__ import annotations

import asyncio
from typing import Annotated

from pydantic import Field
from starlette.requests import Request

from zlayer_native._bridge.documents import Document, parse
from zlayer_native._bridge.generated.views import Node, NodeState
from zlayer_native._bridge.server import Server
from zlayer_native.api import fields
from zlayer_native.api.answers import Json
from zlayer_native.api.dashboard import paging
from zlayer_native.api.dashboard.live_view import Dashboard, LiveView
from zlayer_native.api.dashboard.node_index import FleetMap, NodeSort, fleet_map
from zlayer_native.api.dashboard.service_index import LIST_SECS, ReplicaOnNode
from zlayer_native.api.dashboard.shared_reads import SharedReads
from zlayer_native.api.problem import Problem
from zlayer_native.api.routes.nodes import STATES, checked_selector, no_node, node_id_of
from zlayer_native.operations.observing import observe


class NodeSearch(paging.Listing):
    """Which nodes to list, and in which order. `q` also finds a node by its id."""

    #: What to sort by; `state` puts the worst first.
    sort: Annotated[NodeSort, fields.Expected("id, name, state, since, replicas or version")] = "id"
    #: Only nodes that match this selector, such as `gpu=a100,zone in (eu-1,eu-2),!spot`.
    selector: str = ""
    #: Only nodes in one of these states.
    state: list[Annotated[NodeState, fields.Expected(f"one of {', '.join(STATES)}")]] = Field(
        default_factory=list
    )
    #: Only nodes that are cordoned, or only those that are not.
    cordoned: Annotated[bool | None, Field(strict=True), fields.Expected("true or false")] = None


class NodesFound(paging.Position):
    """A page of nodes."""

    items: list[Node]
    #: Number of nodes in each state that match the other filters.
    counts: dict[str, int]


class NodeReplicas(paging.Position):
    """A page of a node's replicas, sorted by service and slot."""

    items: list[ReplicaOnNode]


class DashboardNodes:
    """Handlers of the dashboard's pages of nodes."""

    def __init__(self, core: Server, dashboard: Dashboard) -> None:
        self._core = core
        self._dashboard = dashboard
        self._pages = SharedReads[Document[NodesFound]]()

    async def map(self, request: Request) -> Json[FleetMap]:
        """Get the state of every node, as one letter each."""
        nodes = self._dashboard.view().nodes
        await nodes.refresh()
        return paging.answer(fleet_map(nodes.letters()))

    async def index(self, request: Request, query: NodeSearch) -> Json[NodesFound]:
        """Search and sort nodes; return one page and the counts by state."""
        selector = checked_selector(query.selector)
        view = self._dashboard.view()
        if query.sort == "replicas":
            await _wait_for_replicas(view)
        await view.nodes.refresh()
        key = (request.url.query, view.nodes.changes, view.services.listings)
        return Json(await self._pages.get(key, lambda: self._page(view, query, selector)))

    async def _page(self, view: LiveView, query: NodeSearch, selector: str) -> Document[NodesFound]:
        rows, counts = view.nodes.find(
            text=query.q,
            selector=selector,
            cordoned=query.cordoned,
            states=query.state,
            sort=query.sort,
            replicas_on=view.services.count_on,
        )
        documents = [self._core.node(row.id) for row in query.of(rows)]
        nodes = [parse(document) for document in documents if document is not None]
        await observe(self._core, nodes)
        items = paging.fitting(nodes)
        page: NodesFound = {
            **query.position(len(items), len(rows)),
            "items": items,
            "counts": {state: counts[state] for state in STATES},
        }
        return paging.encoded(page)

    async def replicas(self, request: Request, query: paging.Window) -> Json[NodeReplicas]:
        """List the replicas assigned to a node."""
        node_id = node_id_of(request)
        if self._core.node(node_id) is None:
            raise no_node(node_id)
        view = self._dashboard.view()
        await _wait_for_replicas(view)
        replicas = view.services.replicas_on(node_id)
        items = paging.fitting(query.of(replicas))
        page: NodeReplicas = {**query.position(len(items), len(replicas)), "items": items}
        return paging.answer(page)


async def _wait_for_replicas(view: LiveView) -> None:
    try:
        async with asyncio.timeout(LIST_SECS):
            await view.services.was_followed.wait()
    except TimeoutError:
        raise Problem(
            503, "no_leader", "no leader answered, so replicas can't be listed", "try again"
        ) from None

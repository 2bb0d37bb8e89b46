"""Handlers of `/api/v1/dashboard` for nodes: the map, a node's replicas, and the list's alias."""

from __future__ import annotations

from starlette.requests import Request

from zlayer_native.api.dashboard import paging
from zlayer_native.api.dashboard.live_view import view_of
from zlayer_native.api.dashboard.node_index import FleetMap, fleet_map
from zlayer_native.api.dashboard.search import NodeSearch
from zlayer_native.api.messages.answers import Json, narrowed
from zlayer_native.api.routes.nodes import checked_selector, node_id_of
from zlayer_native.errors import NodeNotFound
from zlayer_native.model.generated.services import ReplicaOnNode
from zlayer_native.model.generated.views import Node


class SelectedNodes(NodeSearch):
    """Which nodes to list, and in which order."""

    #: Only nodes that match this selector, such as `gpu=a100,zone in (eu-1,eu-2),!spot`.
    selector: str = ""


class NodesFound(paging.Position):
    """A page of nodes."""

    items: list[Node]
    #: Number of nodes in each state that match the other filters.
    counts: dict[str, int]


class NodeReplicas(paging.Position):
    """A page of a node's replicas, sorted by service and slot."""

    items: list[ReplicaOnNode]


async def map(request: Request) -> Json[FleetMap]:
    """Get the state of every node, as one letter each."""
    nodes = view_of(request).nodes
    await nodes.refresh()
    return Json(fleet_map(nodes.letters()))


async def index(request: Request, query: SelectedNodes) -> Json[NodesFound]:
    """Search and sort nodes; return one page and the counts by state.

    An alias of a search of `GET /api/v1/cluster/nodes`.
    """
    found = await query.find(request, checked_selector(query.selector), {})
    return Json(narrowed(NodesFound, found))


async def replicas(request: Request, query: paging.Window) -> Json[NodeReplicas]:
    """List the replicas assigned to a node."""
    node_id, view = node_id_of(request), view_of(request)
    if view.core.node(node_id) is None:
        raise NodeNotFound(f"there is no node {node_id}")
    found = await view.core.admin_request({"node_replicas": {"node_id": node_id}})
    return Json(query.page(found["items"]))

"""Handlers of `/api/v1/dashboard` for nodes: the map, load, replicas, and the list's alias."""

from typing import Annotated

from pydantic import Field
from starlette.requests import Request

from zlayer_native.api.dashboard import paging
from zlayer_native.api.dashboard.live_view import Dashboard, view_of
from zlayer_native.api.dashboard.load import NODES_MAX, node_loads
from zlayer_native.api.dashboard.node_history import NodeColumns
from zlayer_native.api.dashboard.node_index import FleetMap, fleet_map
from zlayer_native.api.dashboard.search import NodeSearch
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json, pick_fields
from zlayer_native.api.routes.nodes import checked_selector, node_id_of
from zlayer_native.api.security import access
from zlayer_native.errors import NodeNotFound
from zlayer_native.model.generated.cluster_load import NodeLoads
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
    """A page of a node's replicas of services and jobs, sorted by name and slot."""

    items: list[ReplicaOnNode]


class LoadedNodes(parsing.Parameters):
    """Query parameters that select the nodes whose load is returned."""

    #: Id of a node; repeat it for up to 100 nodes.
    node_id: Annotated[
        list[Annotated[int, fields.Whole(1, fields.ID_MAX)]],
        Field(max_length=NODES_MAX),
        fields.Expected(f"at most {NODES_MAX} ids of nodes"),
    ] = Field(default_factory=list)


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
    return Json(pick_fields(NodesFound, found))


async def replicas(request: Request, query: paging.Window) -> Json[NodeReplicas]:
    """List the replicas and tasks that are assigned to a node."""
    node_id, view = _existing_node_id(request), view_of(request)
    found = await view.core.admin_request({"node_replicas": {"node_id": node_id}})
    return Json(query.page(access.shown_rows(request, found["items"])))


async def load(request: Request, query: LoadedNodes) -> Json[NodeLoads]:
    """Get the capacity, reservations and measured use of nodes, and what runs on them.

    Unknown ids are skipped. The list is empty while there is no leader.
    """
    view, ids = view_of(request), tuple(query.node_id)
    shared = await view.reads.get(("load", ids), lambda: node_loads(view.core, ids))
    loads = [node.copy() for node in shared]
    for node in loads:
        node["work"] = access.shown_rows(request, node["work"])
    return Json({"items": loads})


async def history(request: Request) -> Json[NodeColumns]:
    """Get a node's load for the last hour, or since this server started to sample it.

    A server samples 64 nodes: those whose history was requested last, and then the first by id.
    """
    dashboard: Dashboard = request.app.state.dashboard
    return Json(dashboard.history.nodes.request(_existing_node_id(request)))


def _existing_node_id(request: Request) -> int:
    node_id = node_id_of(request)
    if access.core(request).node(node_id) is None:
        raise NodeNotFound(f"there is no node {node_id}")
    return node_id

"""Handlers of `/api/v1/cluster/nodes`."""

import re
from typing import Annotated, TypedDict, cast

from pydantic import Field
from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.selector import Selector
from zlayer_native.api.dashboard.search import NodeSearch, NodesListed, next_link
from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.consistency import Consistency, wait_until_fresh
from zlayer_native.api.messages.links import next_page
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.operations.node_observations import observe
from zlayer_native.api.operations.nodes import NodeOperations, check_drain
from zlayer_native.api.security import access, actor
from zlayer_native.errors import ConfigError, NodeNotFound
from zlayer_native.model.generated.admin import DrainPreview, DrainQuery
from zlayer_native.model.generated.commands import MachineChoice
from zlayer_native.model.generated.views import ClientsPage, Node, NodesQuery
from zlayer_native.model.scalars import labels

#: Each node id has one spelling: no sign, no leading zero.
_ID = re.compile(r"[1-9][0-9]{0,17}")
#: Maximum number of nodes in one preview, so that their ids fit in a request body.
_PREVIEW_NODES_MAX = 5000


class NodesParameters(parsing.Page, Consistency, NodeSearch):
    """Which nodes to list."""

    #: Only ids above this one; pass the last id of the previous page.
    after: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0
    #: Only nodes that match this selector, such as `gpu=a100,zone in (eu-1,eu-2),!spot`.
    selector: str | None = None
    #: Only nodes with all of these labels, each as `key=value`.
    label: list[str] = Field(default_factory=list)


class RemovalParameters(parsing.Parameters):
    """How to remove a node."""

    #: Remove the node even if it is connected and runs a singleton. The singleton starts elsewhere
    #: immediately, so two copies run until the removed machine stops its copy. Also remove it if it
    #: has named volumes; their slots then wait for their data.
    force: fields.Switch = False


class Draining(parsing.Body):
    """Whether to drain a node, and how."""

    draining: fields.Switch
    #: Stop the node's replicas immediately, before their replacements run elsewhere.
    force: fields.Switch = False
    #: Human-readable reason, stored with the node.
    reason: Annotated[str, fields.Expected("text")] = ""
    #: Wait for replicas that have no other place, instead of stopping them. Ignored with `force`.
    keep_serving: fields.Switch = True


class PlannedDrain(parsing.Body):
    """A drain to preview."""

    #: Ids of the nodes that are drained together.
    nodes: Annotated[
        list[Annotated[int, fields.Whole(1, fields.ID_MAX)]],
        Field(max_length=_PREVIEW_NODES_MAX),
        fields.Expected(f"a list of at most {_PREVIEW_NODES_MAX} node ids"),
    ]
    #: The drain stops all replicas immediately.
    force: fields.Switch = False
    #: The drain waits for replicas that have no other place. Ignored with `force`.
    keep_serving: fields.Switch = True


class Cordoned(parsing.Body):
    """Whether to stop placing new replicas on a node."""

    cordoned: fields.Switch


class LabelsChange(parsing.Body):
    """The node labels to set and remove."""

    #: Labels to add or overwrite.
    set: fields.Labels = Field(default_factory=dict)
    #: Keys of the labels to remove.
    unset: Annotated[list[fields.LabelKey], fields.Expected("a list of keys")] = Field(
        default_factory=list
    )


class NewName(parsing.Body):
    """A new name for a worker or a client."""

    name: fields.Name


class Renamed(TypedDict):
    """The new name."""

    id: int
    name: str


class MachineWanted(parsing.Body):
    """One of two machines that have claimed a node."""

    #: `current` is the machine that acts as the node now; `refused` is the last one that was
    #: refused.
    machine: MachineChoice


class MachineChosen(TypedDict):
    """The machine that was chosen."""

    id: int
    machine: MachineChoice


class NodeRemoved(TypedDict):
    """The node that was removed."""

    id: int
    removed: bool


class NodeDraining(TypedDict):
    """Whether the node is draining."""

    id: int
    draining: bool


class ClientsParameters(parsing.Page, Consistency):
    """Which clients to list."""

    #: Only ids above this one; pass the last id of the previous page.
    after: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0


class NodeCordoned(TypedDict):
    """Whether the node is cordoned: no new replicas are placed on it."""

    id: int
    cordoned: bool


class LabelsChanged(TypedDict):
    """The labels that were set and removed."""

    id: int
    set: dict[str, str]
    unset: list[str]


class GrantsChange(parsing.Body):
    """Grants of a worker or a client to add and to remove."""

    add: fields.Grants = Field(default_factory=list)
    remove: fields.Grants = Field(default_factory=list)


class GrantsChanged(TypedDict):
    """The grants that were added and removed."""

    id: int
    add: list[str]
    remove: list[str]


class Nodes(Handlers):
    """Handlers of the cluster's nodes."""

    def _operations_for_caller(self, request: Request) -> NodeOperations:
        return NodeOperations(self._core, actor.name(request))

    async def index(self, request: Request, query: NodesParameters) -> Json[NodesListed]:
        """List nodes, sorted by id, or search and sort them.

        `q` (part of a name, or an id), `sort`, `order`, `offset` or `cordoned` make the request a
        search, which is paged with `offset` instead of `after`. A follower gets what it cannot
        observe itself, such as heartbeats, from the leader.
        """
        wanted: NodesQuery = {"after_id": query.after, "limit": query.limit}
        if query.state:
            wanted["states"] = query.state
        wanted["labels"] = _parse_label_filters(query.label)
        if query.selector is not None:
            wanted["selector"] = checked_selector(query.selector)
        is_search = query.is_search("consistency", "selector", "label", "state")
        headers = await wait_until_fresh(query, self._core)
        if is_search:
            selector, may_lag = wanted.get("selector", ""), query.consistency == "stale"
            found = await query.find(request, selector, wanted["labels"], is_shared=may_lag)
            return Json(found, headers | next_link(request, found))
        document = access.core(request).nodes(wanted)
        page = parse(document)
        ids = [node["id"] for node in page["items"]]
        is_completed = await observe(self._core, page["items"])
        content = cast("NodesListed", page if is_completed else document)
        return Json(content, headers | next_page(request, query.limit, ids))

    async def show(self, request: Request, query: Consistency) -> Json[Node]:
        """Get a node."""
        node_id = node_id_of(request)
        headers = await wait_until_fresh(query, self._core)
        document = access.core(request).node(node_id)
        if document is None:
            raise NodeNotFound(f"there is no node {node_id}")
        node = parse(document)
        is_completed = await observe(self._core, [node])
        return Json(node if is_completed else document, headers)

    async def remove(self, request: Request, query: RemovalParameters) -> Json[NodeRemoved]:
        """Remove a node permanently: its stream is closed and its certificates are rejected."""
        node_id = node_id_of(request)
        await self._operations_for_caller(request).remove(node_id, force=query.force)
        return Json({"id": node_id, "removed": True})

    async def drain(self, request: Request, body: Draining) -> Json[NodeDraining]:
        """Start or stop draining a node: its replicas move, and no new ones are placed on it."""
        node_id, draining = node_id_of(request), body.draining
        if not draining and (body.force or body.reason):
            reason = "force and reason apply only when starting a drain"
            raise parsing.invalid_field("draining", reason)
        if draining:
            await check_drain(self._core, node_id)
        await self._operations_for_caller(request).drain(
            node_id,
            draining=draining,
            force=body.force,
            reason=body.reason,
            keep_serving=body.keep_serving,
        )
        return Json({"id": node_id, "draining": draining})

    async def preview_drain(self, request: Request, body: PlannedDrain) -> Json[DrainPreview]:
        """Preview a drain: list the replicas that fit on no other node. Nothing is changed.

        Each of these replicas would either go down or block the drain. After a drain, the list has
        the replicas that are still down.
        """
        query: DrainQuery = {
            "nodes": body.nodes,
            "force": body.force,
            "keep_serving": body.keep_serving and not body.force,
        }
        return Json(await self._core.admin_request({"preview_drain": query}))

    async def cordon(self, request: Request, body: Cordoned) -> Json[NodeCordoned]:
        """Cordon or uncordon a node. A cordoned node keeps its replicas but gets no new ones."""
        node_id, cordoned = node_id_of(request), body.cordoned
        await self._operations_for_caller(request).cordon(node_id, cordoned=cordoned)
        return Json({"id": node_id, "cordoned": cordoned})

    async def label(self, request: Request, body: LabelsChange) -> Json[LabelsChanged]:
        """Change a node's labels: `set` holds new values, `unset` the keys to remove."""
        node_id = node_id_of(request)
        await self._operations_for_caller(request).label(node_id, body.set, body.unset)
        return Json({"id": node_id, "set": body.set, "unset": body.unset})

    async def rename(self, request: Request, body: NewName) -> Json[Renamed]:
        """Rename a worker or a client. Names do not have to be unique."""
        node_id = node_id_of(request)
        await self._operations_for_caller(request).rename(node_id, body.name)
        return Json({"id": node_id, "name": body.name})

    async def choose_machine(self, request: Request, body: MachineWanted) -> Json[MachineChosen]:
        """Choose between two machines that have claimed a node. The other one is refused."""
        node_id = node_id_of(request)
        await self._operations_for_caller(request).choose_machine(node_id, body.machine)
        return Json({"id": node_id, "machine": body.machine})

    async def grant(self, request: Request, body: GrantsChange) -> Json[GrantsChanged]:
        """Add or remove grants (permissions) of a worker or a client."""
        node_id = node_id_of(request)
        await self._operations_for_caller(request).grant(node_id, body.add, body.remove)
        return Json({"id": node_id, "add": body.add, "remove": body.remove})

    async def clients(self, request: Request, query: ClientsParameters) -> Json[ClientsPage]:
        """List clients, sorted by id."""
        headers = await wait_until_fresh(query, self._core)
        page = self._core.clients(query.after, query.limit)
        ids = [client["id"] for client in parse(page)["items"]]
        return Json(page, headers | next_page(request, query.limit, ids))


def checked_selector(text: str) -> str:
    """Validate a selector, and return it in its normal form."""
    try:
        return str(Selector(text))
    except ConfigError as error:
        raise Problem(400, "invalid_request", str(error)) from None


def _parse_label_filters(values: list[str]) -> dict[str, str]:
    parsed: dict[str, str] = {}
    for value in values:
        key, equals, wanted = value.partition("=")
        if not equals:
            raise parsing.invalid_field("label", "expected key=value")
        if not labels.is_label_key(key) and key != labels.GPU_MODEL:
            raise parsing.invalid_field("label", f"expected {labels.KEY_EXPECTED}")
        if not labels.is_label_value(wanted):
            raise parsing.invalid_field("label", f"expected {labels.VALUE_EXPECTED}")
        if parsed.setdefault(key, wanted) != wanted:
            raise parsing.invalid_field("label", f"{key} is given with two different values")
    if len(parsed) > labels.LABELS_MAX:
        raise parsing.invalid_field("label", f"at most {labels.LABELS_MAX} labels are allowed")
    return parsed


def node_id_of(request: Request) -> int:
    """Return the validated node id from the URL path."""
    text = request.path_params["node_id"]
    if not _ID.fullmatch(text):
        raise Problem(404, "node_not_found", "there is no such node: a node id must be a number")
    return int(text)

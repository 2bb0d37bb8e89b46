"""Lists nodes and clients, and looks them up by id or name."""

import enum
import functools
from collections.abc import Sequence
from http import HTTPStatus

from zlayer_native.client.generated.paths import CLIENTS, NODES
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.consistency import consistency_for
from zlayer_native.client.http.paging import read_list
from zlayer_native.errors import ApiError
lazy from zlayer_native.client.generated.documents import ClientsPage, ClientView, Node, NodesListed

#: Maximum number of nodes that an error message lists.
_LISTED_MAX = 10


class State(enum.StrEnum):
    """States to filter by."""

    READY = "Ready"
    SUSPECT = "Suspect"
    UNREACHABLE = "Unreachable"
    DRAINING = "Draining"
    LEFT = "Left"


def list_nodes(
    api: Api,
    *,
    selector: str = "",
    states: Sequence[str] = (),
    limit: int | None = None,
    fresh: bool = False,
) -> NodesListed:
    """List nodes in order of id, as the API's list.

    Args:
        api: the API.
        selector: only what it selects; empty selects all.
        states: only nodes in one of these; empty for all.
        limit: the most nodes; None for all pages.
        fresh: make a linearizable read, which sees all acknowledged writes.
    """

    def read_page(after: int, size: int) -> NodesListed:
        return api.nodes_index(
            after=after,
            limit=size,
            consistency=consistency_for(fresh),
            selector=selector,
            state=states,
        )

    return read_list(
        NODES, read_page, first=0, last_id=lambda page: page["items"][-1]["id"], limit=limit
    )


def cluster_time_ms(api: Api) -> float:
    """Return the cluster's time in Unix milliseconds; node timestamps use that clock."""
    return float(api.overview_status()["clock"]["time_ms"])


def list_clients(api: Api, *, fresh: bool = False) -> ClientsPage:
    """List all clients in order of id, as the API's list."""
    return read_list(
        CLIENTS,
        lambda after, size: api.nodes_clients(
            after=after, limit=size, consistency=consistency_for(fresh)
        ),
        first=0,
        last_id=lambda page: page["items"][-1]["id"],
    )


class Directory:
    """Finds nodes and clients by id or name. Each list is read once, on the first lookup by name.

    Its methods raise `ApiError` if nothing matches, or if the name is ambiguous.
    """

    def __init__(self, api: Api, *, fresh: bool = False) -> None:
        self._api, self._fresh = api, fresh

    def node(self, wanted: str) -> Node:
        """Find the node with this id, or the only one with this name. Digits are an id."""
        if wanted.isascii() and wanted.isdigit():
            return self._api.nodes_show(wanted, consistency=consistency_for(self._fresh))
        return _only_match(self._nodes, wanted, "node")

    def client(self, wanted: str) -> ClientView:
        """Find the client with this id, or the only one with this name."""
        return _only_match(self._clients, wanted, "client")

    def identity(self, wanted: str) -> Node | ClientView:
        """Find the node or client with this id, or the only one with this name."""
        identities: list[Node | ClientView] = [*self._nodes, *self._clients]
        return _only_match(identities, wanted, "node or client")

    @functools.cached_property
    def _nodes(self) -> list[Node]:
        return list_nodes(self._api, fresh=self._fresh)["items"]

    @functools.cached_property
    def _clients(self) -> list[ClientView]:
        return list_clients(self._api, fresh=self._fresh)["items"]


def _only_match[Identity: "Node | ClientView"](
    items: Sequence[Identity], wanted: str, kind: str
) -> Identity:
    """Return the only item with this id or name."""
    matches = [item for item in items if wanted in (str(item["id"]), item["name"])]
    if not matches:
        raise ApiError(
            f"there is no {kind} {wanted}", status=HTTPStatus.NOT_FOUND, code="node_not_found"
        )
    if len(matches) > 1:
        first: Sequence[Node | ClientView] = matches[:_LISTED_MAX]
        listed = [f"{item['id']} ({item.get('state', 'client')})" for item in first]
        if len(matches) > _LISTED_MAX:
            listed.append(f"and {len(matches) - _LISTED_MAX} more")
        raise ApiError(
            f"{len(matches)} {kind.replace(' or ', 's and ')}s are named {wanted}:"
            f" {', '.join(listed)}",
            status=HTTPStatus.CONFLICT,
            code="ambiguous",
            hint="give the id",
        )
    return matches[0]

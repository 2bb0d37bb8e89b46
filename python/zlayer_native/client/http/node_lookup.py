"""Lookup of nodes and clients over the API: whole lists, and the one that an argument names."""

from __future__ import annotations

import enum
import functools
import time
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Any

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paging import read_list
from zlayer_native.client.http.paths import NODES
from zlayer_native.errors import ApiError

CLIENTS = "/api/v1/cluster/clients"
#: Query of a read that waits until the asked server knows all that was acknowledged before.
FRESH = {"consistency": "linearizable"}

#: Nodes that an error message lists.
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
    labels: Mapping[str, str] | None = None,
    states: Sequence[str] = (),
    limit: int | None = None,
    fresh: bool = False,
) -> dict[str, Any]:
    """List nodes in order of id, as the API's list.

    Args:
        api: the API.
        selector: only what it selects; empty selects all.
        labels: only nodes that have all of them.
        states: only nodes in one of these; empty for all.
        limit: the most nodes; None for all pages.
        fresh: wait until the asked server knows all that was acknowledged before.
    """
    query: dict[str, str | int | list[str]] = dict(FRESH) if fresh else {}
    if selector:
        query["selector"] = selector
    if labels:
        query["label"] = [f"{key}={value}" for key, value in labels.items()]
    if states:
        query["state"] = list(states)
    return read_list(api, NODES, query, first=0, id_of=lambda node: int(node["id"]), limit=limit)


def cluster_time_ms(api: Api) -> float:
    """Return the cluster's time, which the times of nodes are of, in Unix milliseconds."""
    clock = api.get("/api/v1/status").get("clock")
    # A server of an earlier release does not tell it.
    return time.time() * 1000 if clock is None else float(clock["time_ms"])


def list_clients(api: Api) -> dict[str, Any]:
    """List all clients in order of id, as the API's list."""
    return read_list(api, CLIENTS, {}, first=0, id_of=lambda client: int(client["id"]))


class Directory:
    """Finds nodes and clients by id or name. A whole list is read once, when a name needs it.

    Its methods raise an `ApiError` where there is no such thing, or where several have the name:
    the message lists them.
    """

    def __init__(self, api: Api) -> None:
        self._api = api

    def node(self, wanted: str) -> dict[str, Any]:
        """Find the node with this id, or the only one with this name. Digits are an id."""
        if wanted.isascii() and wanted.isdigit():
            return self._api.get(f"{NODES}/{wanted}")
        return _only(self._nodes, wanted, "node")

    def client(self, wanted: str) -> dict[str, Any]:
        """Find the client with this id, or the only one with this name."""
        return _only(self._clients, wanted, "client")

    def identity(self, wanted: str) -> dict[str, Any]:
        """Find the node or client with this id, or the only one with this name."""
        return _only([*self._nodes, *self._clients], wanted, "node or client")

    @functools.cached_property
    def _nodes(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = list_nodes(self._api)["items"]
        return found

    @functools.cached_property
    def _clients(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = list_clients(self._api)["items"]
        return found


def _only(items: Sequence[dict[str, Any]], wanted: str, kind: str) -> dict[str, Any]:
    """Return the only item with this id or name."""
    found = [item for item in items if wanted in (str(item["id"]), item["name"])]
    if not found:
        raise ApiError(
            f"there is no {kind} {wanted}", status=HTTPStatus.NOT_FOUND, code="node_not_found"
        )
    if len(found) > 1:
        listed = [
            f"{item['id']} ({item['state']})" if "state" in item else f"{item['id']} (client)"
            for item in found[:_LISTED_MAX]
        ]
        if len(found) > _LISTED_MAX:
            listed.append(f"and {len(found) - _LISTED_MAX} more")
        raise ApiError(
            f"{len(found)} {kind.replace(' or ', 's and ')}s are named {wanted}:"
            f" {', '.join(listed)}",
            status=HTTPStatus.CONFLICT,
            code="ambiguous",
            hint="give the id",
        )
    return found[0]

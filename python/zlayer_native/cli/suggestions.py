"""Words that shells complete: names and ids that a server knows, and those of this program.

A server that does not answer at once has no suggestions, and nothing is said about it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Any

import typer

from zlayer_native.cli.projects import in_project
from zlayer_native.client.http.paths import (
    API_TOKENS,
    APPLICATIONS,
    JOBS,
    PROJECTS,
    SECRETS,
    SERVICES,
    VALUES,
    VOLUMES,
)
from zlayer_native.errors import ZLayerError
from zlayer_native.model.views.verdicts import ready_of

#: A word, and what is said beside it by shells that can.
_Word = tuple[str, str]

#: Seconds for an answer: a person waits for it between two keys.
_TIMEOUT_SECS = 0.5
#: More than anybody reads, and as many as one page of the API has.
_WORDS_MAX = 1000


def nodes(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the nodes: by name, or by id where digits were typed."""
    from zlayer_native.client.http.paths import NODES

    return _identities(_items(ctx, NODES, {"limit": _WORDS_MAX}), incomplete)


def states(incomplete: str) -> list[str]:
    """Suggest the states of nodes, in small letters where these were typed."""
    from zlayer_native.client.http.node_lookup import State

    before, last = _list_end(incomplete)
    return [f"{before}{one.lower() if last.islower() else one.value}" for one in State]


def clients(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the clients, as `nodes`."""
    from zlayer_native.client.http.node_lookup import CLIENTS

    return _identities(_items(ctx, CLIENTS, {"limit": _WORDS_MAX}), incomplete)


def nodes_and_clients(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the nodes and the clients."""
    return nodes(ctx, incomplete) + clients(ctx, incomplete)


def tokens(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the ids of tokens."""
    from zlayer_native.client.admin.join_tokens import TOKENS

    items = _items(ctx, TOKENS, {"limit": _WORDS_MAX})
    return [(item["jti"], item["name"]) for item in items]


def api_tokens(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of API tokens, but not the servers' own."""
    items = _items(ctx, API_TOKENS, {})
    return [(item["name"], item["scope"]) for item in items if item["server_id"] is None]


def projects(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of projects."""
    return [(item["name"], f"weight {item['weight']}") for item in _items(ctx, PROJECTS, {})]


@in_project
def services(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of services."""
    items = _items(ctx, SERVICES, {"limit": _WORDS_MAX})
    return [(item["name"], f"{ready_of(item)}/{item['wanted']} ready") for item in items]


@in_project
def jobs(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of jobs."""
    items = _items(ctx, JOBS, {"limit": _WORDS_MAX})
    return [(item["name"], item["run"]["state"] if item["run"] else "scheduled") for item in items]


@in_project
def secrets(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of secrets."""
    return [(item["name"], f"version {item['version']}") for item in _items(ctx, SECRETS, {})]


@in_project
def applications(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of applications."""
    return [(item["name"], item["verdict"]["health"]) for item in _items(ctx, APPLICATIONS, {})]


@in_project
def volumes(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of volumes."""
    return [(item["name"], item["state"]) for item in _items(ctx, VOLUMES, {})]


@in_project
def scales(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the services with an equals sign, for their new number."""
    return [(f"{name}=", text) for name, text in services(ctx, incomplete)]


def keys(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the keys of values."""
    return [(item["key"], "") for item in _items(ctx, VALUES, {"prefix": incomplete})]


def servers(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the ids of servers."""
    return [(str(item["id"]), item["api_addr"]) for item in _items(ctx, "/api/v1/raft/peers", {})]


def configuration_keys() -> list[str]:
    """Suggest the keys of the configuration."""
    from zlayer_native.node.config.since import SINCE

    return [*SINCE]


def pages() -> list[str]:
    """Suggest the manual pages."""
    from zlayer_native.cli.verb_table import VERBS

    return [*(name for name, _, _ in VERBS), "conf"]


def _identities(items: Iterable[dict[str, Any]], incomplete: str) -> list[_Word]:
    before, last = _list_end(incomplete)
    if last.isdigit():
        return [(f"{before}{item['id']}", item["name"]) for item in items]
    return [(f"{before}{item['name']}", str(item["id"])) for item in items if item["name"]]


def _list_end(incomplete: str) -> tuple[str, str]:
    """Divide a list with commas before its last, unfinished item."""
    before, comma, last = incomplete.rpartition(",")
    return before + comma, last


def _items(ctx: typer.Context, path: str, query: dict[str, str | int]) -> list[dict[str, Any]]:
    """Read a page of the API at the address that was typed, or is set; empty if that fails."""
    from zlayer_native.cli.connection_options import remote_of

    remote = remote_of(ctx, _TIMEOUT_SECS)
    if str(remote.token_file) == "-":  # Standard input is the shell's.
        return []
    with contextlib.suppress(ZLayerError, OSError), remote.connect() as api:
        items: list[dict[str, Any]] = api.get(path, query)["items"]
        return items
    return []

"""Shell completions: names and ids from the cluster, and this program's own keywords.

If the server does not respond quickly, there are no completions and no error.
"""

import contextlib
from collections.abc import Callable, Iterable

import typer

from zlayer_native.cli.projects import in_project
from zlayer_native.errors import ZLayerError
from zlayer_native.model.views.verdicts import ready_of
lazy from zlayer_native.cli.connection_options import remote_of
lazy from zlayer_native.cli.verb_table import VERBS
lazy from zlayer_native.client.generated.documents import ClientView, Node
lazy from zlayer_native.client.http.client import Api
lazy from zlayer_native.client.http.node_lookup import State
lazy from zlayer_native.node.config.key_versions import SINCE

#: A completion, and its description for shells that show one.
_Word = tuple[str, str]

#: Request timeout in seconds. It is short because the user is waiting at the prompt.
_TIMEOUT_SECS = 0.5
#: Maximum number of completions, which is one page of the API.
_WORDS_MAX = 1000


def nodes(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the nodes: by name, or by id where digits were typed."""
    items = _items(ctx, lambda api: api.nodes_index(limit=_WORDS_MAX)["items"])
    return _identities(items, incomplete)


def states(incomplete: str) -> list[str]:
    """Suggest node states, in lower case if the input is."""
    before, last = _list_end(incomplete)
    return [f"{before}{state.lower() if last.islower() else state.value}" for state in State]


def clients(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the clients, as `nodes`."""
    items = _items(ctx, lambda api: api.nodes_clients(limit=_WORDS_MAX)["items"])
    return _identities(items, incomplete)


def nodes_and_clients(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the nodes and the clients."""
    return nodes(ctx, incomplete) + clients(ctx, incomplete)


def tokens(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the ids of tokens."""
    items = _items(ctx, lambda api: api.tokens_index(limit=_WORDS_MAX)["items"])
    return [(item["jti"], item["name"]) for item in items]


def api_tokens(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of API tokens, but not the servers' own."""
    items = _items(ctx, lambda api: api.api_tokens_index()["items"])
    return [(item["name"], item["scope"]) for item in items if item["server_id"] is None]


def projects(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of projects."""
    items = _items(ctx, lambda api: api.projects_index()["items"])
    return [(item["name"], f"weight {item['weight']}") for item in items]


@in_project
def services(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of services."""
    items = _items(ctx, lambda api: api.services_index(limit=_WORDS_MAX)["items"])
    return [(item["name"], f"{ready_of(item)}/{item['wanted']} ready") for item in items]


@in_project
def jobs(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of jobs."""
    items = _items(ctx, lambda api: api.jobs_index(limit=_WORDS_MAX)["items"])
    return [(item["name"], item["run"]["state"] if item["run"] else "scheduled") for item in items]


@in_project
def secrets(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of secrets."""
    items = _items(ctx, lambda api: api.secrets_index()["items"])
    return [(item["name"], f"version {item['version']}") for item in items]


@in_project
def applications(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of applications."""
    items = _items(ctx, lambda api: api.applications_index()["items"])
    return [(item["name"], item["verdict"]["health"]) for item in items]


@in_project
def volumes(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the names of volumes."""
    items = _items(ctx, lambda api: api.volumes_index()["items"])
    return [(item["name"], item["state"]) for item in items]


@in_project
def scales(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the services with an equals sign, for their new number."""
    return [(f"{name}=", text) for name, text in services(ctx, incomplete)]


def keys(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the keys of values."""
    items = _items(ctx, lambda api: api.values_index(prefix=incomplete)["items"])
    return [(item["key"], "") for item in items]


def servers(ctx: typer.Context, incomplete: str) -> list[_Word]:
    """Suggest the ids of servers."""
    items = _items(ctx, lambda api: api.servers_index()["items"])
    return [(str(item["id"]), item["api_addr"]) for item in items]


def configuration_keys() -> list[str]:
    """Suggest the keys of the configuration."""
    return [*SINCE]


def pages() -> list[str]:
    """Suggest the manual pages."""
    return [*(name for name, _, _ in VERBS), "conf"]


def _identities(items: Iterable[Node | ClientView], incomplete: str) -> list[_Word]:
    before, last = _list_end(incomplete)
    if last.isdigit():
        return [(f"{before}{item['id']}", item["name"]) for item in items]
    return [(f"{before}{item['name']}", str(item["id"])) for item in items if item["name"]]


def _list_end(incomplete: str) -> tuple[str, str]:
    """Divide a list with commas before its last, unfinished item."""
    before, comma, last = incomplete.rpartition(",")
    return before + comma, last


def _items[Item](ctx: typer.Context, read: Callable[[Api], list[Item]]) -> list[Item]:
    """Read a list from the API with the connection options typed so far; empty on failure."""
    remote = remote_of(ctx, _TIMEOUT_SECS)
    if str(remote.token_file) == "-":  # Standard input is the shell's.
        return []
    with contextlib.suppress(ZLayerError, OSError), remote.connect() as api:
        return read(api)
    return []

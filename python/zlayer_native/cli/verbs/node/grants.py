"""`zlayerd node grant` and `ungrant`: the permissions of workers and clients."""

from typing import Annotated, Any, Literal

import typer

from zlayer_native.cli import options, suggestions
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.node.choice import (
    NodeChoice,
    Selector,
    States,
    change_each,
    named,
    split,
)
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.node_lookup import Directory
from zlayer_native.model.scalars.grants import GRANT_FORMS
lazy from zlayer_native.client.generated.documents import ClientView, GrantsChange, Node

_Words = Annotated[
    list[str],
    typer.Argument(
        metavar="NODE... GRANT",
        autocompletion=suggestions.nodes_and_clients,
        help="IDs or names of workers and clients (omit them if you use a selector), then the"
        f" grants: {GRANT_FORMS}.",
    ),
]


def grant(
    remote: Remote,
    words: _Words,
    selector: Selector = None,
    state: States = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Grant additional permissions to clients, or to the programs on workers.

    Examples:
        zlayerd node grant worker-1 reporter lock:jobs/ kv:rw:conf/
        zlayerd node grant --selector pool=batch lock:jobs/
    """
    _change(remote, "add", words, selector, state, output_format)


def ungrant(
    remote: Remote,
    words: _Words,
    selector: Selector = None,
    state: States = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Revoke grants, and end the access that they allowed.

    Example:
        zlayerd node ungrant worker-1 kv:rw:conf/
    """
    _change(remote, "remove", words, selector, state, output_format)


def _change(
    remote: Remote,
    action: Literal["add", "remove"],
    words: _Words,
    selector: Selector,
    state: States,
    output_format: Format,
) -> None:
    names, grants = split(words, ":")
    if not grants:
        raise typer.BadParameter("expected grants after the nodes, such as lock:jobs/")
    choice = NodeChoice(names, selector, state)

    def change_one(identity: Node | ClientView) -> tuple[Any, str]:
        body: GrantsChange = {"add": [*grants]} if action == "add" else {"remove": [*grants]}
        response = api.nodes_grant(identity["id"], body)
        directory = Directory(api)
        look_up = directory.node if "state" in identity else directory.client
        changed = look_up(str(identity["id"]))
        return response, f"grants of {named([identity])}: {' '.join(changed['grants']) or 'none'}"

    with remote.connect() as api:
        change_each(choice.find_with_clients(api), output_format, change_one).check()

"""What workers and clients may ask the cluster for: `zlayerd node grant` and `ungrant`."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from zlayer_native.cli import options, suggestions
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.node.choice import (
    Node,
    NodeChoice,
    Selector,
    States,
    change_each,
    named,
    split,
)
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.node_lookup import Directory
from zlayer_native.client.http.paths import NODES
from zlayer_native.model.scalars.grants import GRANT_FORMS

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
    form: options.Output = Format.TABLE,
) -> None:
    """Grant additional permissions to clients, or to the programs on workers.

    Examples:
        zlayerd node grant worker-1 reporter lock:jobs/ kv:rw:conf/
        zlayerd node grant --selector pool=batch lock:jobs/
    """
    _change(remote, "add", words, selector, state, form)


def ungrant(
    remote: Remote,
    words: _Words,
    selector: Selector = None,
    state: States = None,
    form: options.Output = Format.TABLE,
) -> None:
    """Revoke grants, and end the access that they allowed.

    Example:
        zlayerd node ungrant worker-1 kv:rw:conf/
    """
    _change(remote, "remove", words, selector, state, form)


def _change(
    remote: Remote, how: str, words: _Words, selector: Selector, state: States, form: Format
) -> None:
    names, grants = split(words, ":")
    if not grants:
        raise typer.BadParameter("expected grants after the nodes, such as lock:jobs/")
    choice = NodeChoice(names, selector, state)

    def change_one(identity: Node) -> tuple[Any, str]:
        path = f"{NODES}/{int(identity['id'])}"
        answer = api.put(f"{path}/grants", {how: grants})
        is_node = "state" in identity
        changed = api.get(path) if is_node else Directory(api).client(str(identity["id"]))
        return answer, f"grants of {named([identity])}: {' '.join(changed['grants']) or 'none'}"

    with remote.connect() as api:
        change_each(choice.find(api, Directory.identity), form, change_one).check()

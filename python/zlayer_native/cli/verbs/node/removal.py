"""`zlayerd node remove NODE` and `prune`: nodes that don't come back."""

from typing import Annotated, Any

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Format
from zlayer_native.cli.output.confirm import check_can_ask, confirm
from zlayer_native.cli.verbs.node.choice import (
    Found,
    NodeChoice,
    Nodes,
    Selector,
    States,
    change_each,
    id_and_name,
    named,
)
from zlayer_native.client.admin import pruning
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError
from zlayer_native.model.text import text
lazy from zlayer_native.client.generated.documents import Node

_DryRun = Annotated[
    bool,
    typer.Option("--dry-run", help="List the nodes that would be removed, without removing them."),
]
_Force = Annotated[
    bool,
    typer.Option(
        "--force",
        help="Also remove a connected node that runs a singleton. The singleton starts elsewhere at"
        " once, and runs twice until that machine has stopped it. Also remove a node with named"
        " volumes, whose slots then wait for their data.",
    ),
]


def remove(
    remote: Remote,
    nodes: Nodes = None,
    selector: Selector = None,
    state: States = None,
    yes: options.Yes = False,
    dry_run: _DryRun = False,
    output_format: options.Output = Format.TABLE,
    force: _Force = False,
) -> None:
    """Remove nodes permanently, by ID, name, state or labels.

    The node is disconnected and its certificate stops working. The machine can rejoin only with a
    new token, as a new node. Its replicas are started elsewhere immediately, so make sure that an
    unreachable machine is powered off. Drain a connected node that runs a singleton first, or use
    --force if it has to go at once. A node with named volumes is refused without --force: move them
    first, with `node drain --move-volumes`.

    If any of the named nodes does not exist, none is removed.

    Examples:
        zlayerd node remove worker-1 worker-2
        zlayerd node remove --state Left --yes
    """
    choice = NodeChoice(nodes, selector, state)
    check_can_ask(yes or dry_run)
    with remote.connect() as api:
        selection = choice.find(api)
        selection.check()
        with_volumes, unreported = pruning.nodes_with_data(api, selection.nodes)
        if unreported:
            output.note(
                f"warning: nothing was heard of {named(unreported)} since the restore. A volume"
                " that was made there after the backup is forgotten, and its slot starts empty"
            )
        for node, volumes in with_volumes:
            output.note(
                f"warning: {named([node])} has the volumes {volumes}; without it, their slots"
                " wait until the volumes are adopted, imported or removed. Data that is only"
                " `found` is forgotten, and its slots may start empty"
            )
        _remove(api, choice, selection, yes, dry_run, output_format, force=force)


def prune(
    remote: Remote,
    older_than: Annotated[
        str,
        options.duration(
            "Remove only workers that have been Left or Unreachable for at least this long."
        ),
    ],
    selector: Selector = None,
    state: States = None,
    yes: options.Yes = False,
    dry_run: _DryRun = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Remove workers that have been Left or Unreachable for a long time, as `remove` does.

    The age is measured in cluster time, not by this machine's clock. Set `cluster.node_retention`
    to have the leader remove such workers automatically. Neither removes an Unreachable worker that
    still has replicas assigned, such as a singleton, nor a worker with named volumes, nor one that
    has not reported since a restore.

    Examples:
        zlayerd node prune --older-than 30d --dry-run
        zlayerd node prune --older-than 1h --state Unreachable --selector pool=spot --yes
    """
    age_secs = options.seconds(older_than, "--older-than")
    choice = NodeChoice(None, selector, state or pruning.GONE)
    for item in choice.states:
        if item not in pruning.GONE:
            raise typer.BadParameter(
                f"{item} nodes are still live and can't be pruned; use `node remove`"
            )
    check_can_ask(yes or dry_run)
    with remote.connect() as api:
        selection = choice.find(api)
        selection.nodes, awaited, with_volumes, unreported = pruning.prunable(
            api, selection.nodes, age_secs
        )
        if awaited:
            output.note(
                f"kept {named(awaited)}: replicas may still run there; once the machine is off, use"
                " `zlayerd node remove NODE`"
            )
        for node, volumes in with_volumes:
            output.note(f"kept {named([node])}: it has the volumes {volumes}")
        if unreported:
            output.note(
                f"kept {named(unreported)}: not heard from since the restore, so there may be"
                " volumes; if the machine is gone for good, use `zlayerd node remove NODE`"
            )
        _remove(api, choice, selection, yes, dry_run, output_format)


def _remove(
    api: Api,
    choice: NodeChoice,
    selection: Found[Node],
    yes: bool,
    dry_run: bool,
    output_format: Format,
    *,
    force: bool = False,
) -> None:
    """Confirm, then remove the nodes. Nodes selected by state are kept if it has changed."""
    _warn_of_replicas(selection.nodes, force=force)
    if dry_run:
        _show(selection.nodes, output_format)
        return
    if selection.nodes and not yes:
        count = f"{len(selection.nodes)} nodes: " if len(selection.nodes) > 1 else "node "
        confirm(f"Remove {count}{named(selection.nodes, _with_state)} for good?")

    def change(node: Node) -> tuple[Any, str]:
        try:
            if choice.states and (state := pruning.state_if_changed(api, node)):
                kept = f"kept {id_and_name(node)}: it has become {state}"
                return {"id": node["id"], "removed": False}, kept
            answer = api.nodes_remove(node["id"], force=force)
            return answer, f"removed {id_and_name(node)}"
        except ApiError as error:
            if selection.is_one or error.code != "node_not_found":
                raise
            already_removed = f"{id_and_name(node)} was removed meanwhile"
            return {"id": node["id"], "removed": False}, already_removed

    change_each(selection, output_format, change, verb="remove", as_list=True).check()


def _warn_of_replicas(nodes: list[Node], *, force: bool) -> None:
    """Warn of nodes on which replicas may still be running."""
    unseen = [
        node
        for node in nodes
        if pruning.is_lost_with_replicas(node) or (force and node["replicas"])
    ]
    if unseen:
        output.note(
            f"replicas may still run on {named(unseen, _with_state)}. A removal starts them"
            " elsewhere at once, singletons too: they run twice until that machine has stopped them"
        )


def _show(nodes: list[Node], output_format: Format) -> None:
    def draw(_: bool) -> None:
        for node in nodes:
            since = f"{node['state']} since {text.local_time(node['since_ms'])}"
            output.plain_line(f"would remove {id_and_name(node)}, {since}")
        if not nodes:
            output.note("no nodes to remove")

    output.show(output_format, {"items": nodes}, (node["id"] for node in nodes), draw)


def _with_state(node: Node) -> str:
    return f"{node['id']} ({node['name']}, {node['state']})"

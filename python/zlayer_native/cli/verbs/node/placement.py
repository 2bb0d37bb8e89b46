"""`zlayerd node drain`, `cordon`, `label`, and the commands that undo them."""

from contextlib import closing, suppress
from typing import Annotated, Any

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.node.choice import (
    Found,
    NodeChoice,
    Nodes,
    Selector,
    States,
    change_each,
    named,
    split,
)
from zlayer_native.cli.verbs.node.drain_preview import Preview
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.following import backend_of, each
lazy from zlayer_native.cli.verbs.node.network_waits import NetworkWaits
lazy from zlayer_native.cli.verbs.volume_transfers import move_all
lazy from zlayer_native.client.following.waits import Late, busy_nodes
lazy from zlayer_native.client.generated.documents import Cordoned, Draining, LabelsChange, Node


def drain(
    remote: Remote,
    nodes: Nodes = None,
    selector: Selector = None,
    state: States = None,
    detach: Annotated[
        bool, typer.Option("--detach", "-d", help="Return without waiting for the drain to finish.")
    ] = False,
    deadline: Annotated[
        str | None,
        typer.Option(
            metavar="DURATION", help="Maximum time to wait; the drain continues afterwards."
        ),
    ] = None,
    force: Annotated[
        bool,
        typer.Option(
            "--force", help="Stop replicas immediately, without waiting for their replacements."
        ),
    ] = False,
    reason: Annotated[
        str, typer.Option(metavar="TEXT", help="Reason for the drain, shown by `node ls`.")
    ] = "",
    output_format: options.Output = Format.TABLE,
    move_volumes: Annotated[
        bool,
        typer.Option(
            "--move-volumes",
            help="Also move the named volumes, of all projects, one slot at a time. Each replica is"
            " stopped while its volumes are copied.",
        ),
    ] = False,
    keep_serving: Annotated[
        bool | None,
        typer.Option(
            "--keep-serving/--allow-downtime",
            show_default=False,
            help="Wait for replicas that have no other place, which is the default, or stop those"
            " that must stop before they move.",
        ),
    ] = None,
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run", help="List the replicas that have no other place, and change nothing."
        ),
    ] = False,
) -> None:
    """Move all replicas off nodes, and place no new ones there. The nodes stay in the cluster.

    A replica that has no other place keeps serving, and the drain waits for it. --allow-downtime
    stops such a replica if it is a singleton, is pinned, keeps exiting, or is a service's only
    replica with `stop_first`. The command warns of each, at its start and end.

    The command waits until no replica is left; Ctrl-C stops waiting, but the drain continues. Exit
    code 3 means that replicas were left at the deadline. `node ls` shows the reason.

    A replica with a named volume holds up the drain, unless you use --move-volumes or --force. The
    command itself moves the volumes, also with --detach. It exits with 3 if a volume could not
    move, or if its replica fails on the new node.

    Examples:
        zlayerd node drain worker-1 --deadline 10m --reason 'new kernel'
        zlayerd node drain --selector rack=7 --dry-run
    """
    limit = None if deadline is None else options.seconds(deadline, "--deadline")
    choice = NodeChoice(nodes, selector, state)
    if force and keep_serving:
        raise typer.BadParameter("--keep-serving can't be combined with --force")
    keep_serving = keep_serving is not False and not force
    body: Draining = {"draining": True, "force": force, "keep_serving": keep_serving}
    if reason:
        body["reason"] = reason
    with remote.connect() as api:
        selection = choice.find(api)
        preview = Preview(api, force, keep_serving, move_volumes)
        if dry_run:
            preview.show(selection.nodes, output_format)
            selection.check()
            return
        has_preview = preview.warn(selection.nodes, "will be down")
        drained = _set_draining(api, selection, body, output_format)
        for node in drained.nodes:
            if not move_volumes:
                _note_volumes(api, node, force=force)
            if not has_preview and not keep_serving:
                _note_pinned(api, node)
        if move_volumes and not move_all(api, [node["id"] for node in drained.nodes]):
            raise typer.Exit(exits.DEGRADED)
        if not detach:
            is_empty = _wait_until_empty(api, drained.nodes, limit)
            preview.warn(drained.nodes, "is down" if is_empty else "will be down")
            if not is_empty:
                raise typer.Exit(exits.DEGRADED)
        drained.check()


def _note_volumes(api: Api, node: Node, *, force: bool) -> None:
    if volumes := ", ".join(map(api.shown, node.get("volumes_in_use", ()))):
        output.note(
            f"warning: the replicas with the volumes {volumes} stop and do not move; they"
            f" start again after `zlayerd node undrain {node['id']}`"
            if force
            else f"volumes hold up the drain of {named([node])}: {volumes}; their replicas"
            " keep running until you stop their services, or use --move-volumes or --force"
        )


def _note_pinned(api: Api, node: Node) -> None:
    """Warn of outages of pinned services, if the leader has given no preview."""
    for service in map(api.shown, node.get("pinned_services", ())):
        output.note(
            f"warning: {service} is pinned to {named([node])}: its replicas there stop"
            f" and do not move; they start again after `zlayerd node undrain {node['id']}`"
        )


def _wait_until_empty(api: Api, nodes: list[Node], limit: int | None) -> bool:
    """Wait until no replica is left on the nodes; return whether that came in time."""
    last_message = ""
    network_waits = NetworkWaits(api)
    ids = [node["id"] for node in nodes]
    with suppress(Late), closing(each(busy_nodes(backend_of(api), ids, limit))) as polls:
        while remaining := next(polls):
            counts = ", ".join(
                f"{item['replicas']} on {item['id']} ({item['name']})" for item in remaining
            )
            if counts != last_message:
                last_message = counts
                output.note(
                    f"replicas left: {counts}; see `zlayerd service ls -A` and `zlayerd job ls -A`"
                )
            network_waits.show_new()
        if last_message:
            output.note("drained")
        return True
    return False


def undrain(
    remote: Remote,
    nodes: Nodes = None,
    selector: Selector = None,
    state: States = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Stop draining nodes, so that replicas can be placed there again.

    Example:
        zlayerd node undrain worker-1
    """
    choice = NodeChoice(nodes, selector, state)
    with remote.connect() as api:
        _set_draining(api, choice.find(api), {"draining": False}, output_format).check()


def cordon(
    remote: Remote,
    nodes: Nodes = None,
    selector: Selector = None,
    state: States = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Place no new replicas on nodes; existing replicas keep running.

    Example:
        zlayerd node cordon worker-1 worker-2
    """
    choice = NodeChoice(nodes, selector, state)
    with remote.connect() as api:
        _set_cordoned(api, choice.find(api), {"cordoned": True}, output_format).check()


def uncordon(
    remote: Remote,
    nodes: Nodes = None,
    selector: Selector = None,
    state: States = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Allow new replicas on cordoned nodes again.

    Example:
        zlayerd node uncordon worker-1 worker-2
    """
    choice = NodeChoice(nodes, selector, state)
    with remote.connect() as api:
        _set_cordoned(api, choice.find(api), {"cordoned": False}, output_format).check()


def label(
    remote: Remote,
    words: Annotated[
        list[str],
        typer.Argument(
            metavar="NODE... KEY=VALUE",
            autocompletion=suggestions.nodes,
            help="IDs or names of nodes (omit them if you use a selector), then the labels to set.",
        ),
    ],
    selector: Selector = None,
    state: States = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Set labels on nodes.

    Existing replicas keep running, except that a `per_node` service stops its replica on a node
    that no longer matches.

    Examples:
        zlayerd node label worker-1 worker-2 zone=eu-1 disk=ssd
        zlayerd node label --selector zone=eu-1 region=eu
    """
    names, labels = split(words, "=")
    if not labels:
        raise typer.BadParameter("expected labels after the nodes, as KEY=VALUE")
    change: LabelsChange = {"set": options.labels(labels, "KEY=VALUE")}
    choice = NodeChoice(names, selector, state)
    with remote.connect() as api:
        _change_labels(api, choice, change, output_format)


def unlabel(
    remote: Remote,
    node: Annotated[
        str,
        typer.Argument(
            metavar="NODE",
            autocompletion=suggestions.nodes,
            help="ID or name of a node, or several separated by commas; omit if you use a"
            " selector.",
        ),
    ],
    keys: Annotated[
        list[str] | None, typer.Argument(metavar="KEY", help="Keys of the labels to remove.")
    ] = None,
    selector: Selector = None,
    state: States = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Remove labels from nodes.

    Examples:
        zlayerd node unlabel worker-1,worker-2 disk
        zlayerd node unlabel --selector pool=spot disk zone
    """
    names, label_keys = ([], [node, *(keys or ())]) if selector or state else ([node], keys)
    if not label_keys:
        raise typer.BadParameter("expected label keys after the nodes")
    choice = NodeChoice(names, selector, state)
    with remote.connect() as api:
        _change_labels(api, choice, {"unset": label_keys}, output_format)


def _set_draining(
    api: Api, selection: Found[Node], body: Draining, output_format: Format
) -> Found[Node]:
    def change(node: Node) -> tuple[Any, str]:
        response = api.nodes_drain(node["id"], body)
        state = "draining" if response["draining"] else "no longer draining"
        return response, f"{state} {named([node])}"

    return change_each(selection, output_format, change)


def _set_cordoned(
    api: Api, selection: Found[Node], body: Cordoned, output_format: Format
) -> Found[Node]:
    def change(node: Node) -> tuple[Any, str]:
        response = api.nodes_cordon(node["id"], body)
        state = "cordoned" if response["cordoned"] else "no longer cordoned"
        return response, f"{state} {named([node])}"

    return change_each(selection, output_format, change)


def _change_labels(
    api: Api, choice: NodeChoice, change: LabelsChange, output_format: Format
) -> None:
    def change_one(node: Node) -> tuple[Any, str]:
        response = api.nodes_label(node["id"], change)
        # A follower may not have the change yet.
        after = api.nodes_show(node["id"], consistency="linearizable")
        labels = ", ".join(f"{key}={value}" for key, value in after["labels"].items())
        return response, f"labels of {named([node])}: {labels or 'none'}"

    change_each(choice.find(api), output_format, change_one).check()

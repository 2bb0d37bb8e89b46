"""`zlayerd node`: the members of the cluster."""

import time
from collections import Counter
from dataclasses import replace
from functools import partial
from typing import Annotated, cast

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.checks import print_checks
from zlayer_native.cli.output.health import health_cell, verdict_cell
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs.node.choice import (
    NodeChoice,
    Nodes,
    Selector,
    States,
    selector_of,
    states_of,
)
from zlayer_native.cli.verbs.node.choose import choose
from zlayer_native.cli.verbs.node.grants import grant, ungrant
from zlayer_native.cli.verbs.node.placement import cordon, drain, label, uncordon, undrain, unlabel
from zlayer_native.cli.verbs.node.removal import prune, remove
from zlayer_native.cli.verbs.node.rename import rename
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.node_lookup import cluster_time_ms, list_nodes
from zlayer_native.errors import ApiError
from zlayer_native.model.text import text
lazy from zlayer_native.client.generated.documents import (
    Drain,
    Node,
    NodesListed,
    Profile,
    ResourceUse,
)
lazy from zlayer_native.client.http.paging import Page

app = options.new_app(
    "List, inspect, drain and remove nodes.\n\nTo add a node, run `zlayerd token create`. It prints"
    " the command with which a machine joins.",
    group=True,
)


@app.command("ls")
def list_command(
    remote: Remote,
    selector: Selector = None,
    state: States = None,
    limit: Annotated[
        int | None, options.number("Maximum number of nodes to list; all by default.", min=1)
    ] = None,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List nodes, sorted by ID, with their cores, memory and GPUs.

    Examples:
        zlayerd node ls --status Suspect,Unreachable
        zlayerd node ls --selector 'gpu=a100,zone in (eu-1,eu-2)' --watch
    """
    selects = selector_of(selector)
    states = states_of(state)

    def fetch() -> NodesListed:
        return list_nodes(api, selector=selects, states=states, limit=limit)

    with remote.connect() as api:
        watching.show(api, watch, output_format, fetch, partial(_show_nodes, output_format))


def _state(node: Node) -> Cell:
    cell = output.state(node["state"])
    return Cell(f"{cell.text},cordoned", cell.style) if node["cordoned"] else cell


def _describe_drain(drain: Drain) -> str:
    """Say who drains a node, how, and why."""
    verb = "drained by force" if drain["force"] else "drained"
    if not drain["force"] and not drain.get("keep_serving"):
        verb += " with --allow-downtime"
    message = f"{verb} by {drain['by']}" if drain["by"] else verb
    return f"{message}: {drain['reason']}" if drain["reason"] else message


def _cause(node: Node) -> str:
    """Return the reason for a node's state, or for degraded health that the state does not show."""
    verdict = node.get("verdict")
    if verdict and verdict["health"] == "degraded" and node["state"] in ("Ready", "Draining"):
        return str(verdict["reason"])
    return _describe_drain(node["drain"]) if node["drain"] else str(node["reason"])


def _since_ms(node: Node) -> int:
    """Return when a node entered the state that is shown; `since_ms` ignores a drain's start."""
    drain = node["drain"] if node["state"] == "Draining" else None
    return int(max(node["since_ms"], drain["since_ms"]) if drain else node["since_ms"])


def _gpus(node: Node) -> str:
    """Say how many of a node's GPUs are in use, and who holds them; nothing if it has none."""
    inventory = node.get("inventory")
    count = sum(device["kind"] == "gpu" for device in inventory["devices"]) if inventory else 0
    by_holder: Counter[str] = Counter()
    for in_use in node.get("devices_in_use", ()):
        if in_use["kind"] == "gpu":
            by_holder[in_use["holder"]] += in_use["thousandths"]
    return text.gpus(count, +by_holder) if count else ""


def _show_nodes(output_format: Format, page: NodesListed) -> None:
    """Print the nodes; with a last column for GPUs, if any of them has some."""
    listing = _NODES
    if any(map(_gpus, page["items"])):
        at = len(_NODES.headers)

        def row(node: Node, wide: bool) -> list[Cell]:
            return [*(cells := _row(node, wide))[:at], Cell(_gpus(node)), *cells[at:]]

        listing = replace(_NODES, headers=(*_NODES.headers, "GPUS"), row=row)
    listing.show(output_format, page)


def _capacity(node: Node) -> list[Cell]:
    """Return the cores and memory that a node offers to replicas, or else those of its machine."""
    if inventory := node.get("inventory"):
        cores, memory = inventory["cpu_millicores"] / 1000, inventory["memory_bytes"]
    else:
        cores, memory = node["profile"].get("cpu_cores", 0), node["profile"].get("memory_bytes", 0)
    return [Cell(f"{cores:g}" if cores else None), Cell(text.size(memory or None))]


def _row(node: Node, wide: bool) -> list[Cell]:
    row = [
        Cell(node["id"]),
        Cell(node["name"]),
        _state(node),
        Cell(_cause(node)),
        Cell(text.since(_since_ms(node))),
        Cell(text.ago(node["last_beat_ago_ms"])),
        Cell(text.span(node["ttl_ms"])),
        Cell(text.labels(node["labels"])),
        health_cell(node),
        *_capacity(node),
    ]
    if wide:
        row += [
            Cell(node["address"]),
            Cell(text.span(node["next_beat_in_ms"])),
            Cell(text.span(node["lease_remaining_ms"])),
            Cell(text.until(node["certificate_not_after_ms"])),
            Cell(node["profile"].get("version")),
            Cell(node["token_jti"]),
            Cell(node["profile"].get("commit")),
        ]
    return row


_NODES: Listing[Node] = Listing(
    headers=(
        *("ID", "NAME", "STATE", "REASON", "SINCE", "LAST BEAT", "TTL", "LABELS", "HEALTH"),
        *("CORES", "MEMORY"),
    ),
    wide_headers=(
        "ADDRESS",
        "NEXT BEAT",
        "LEASE LEFT",
        "CERTIFICATE",
        "VERSION",
        "TOKEN",
        "COMMIT",
    ),
    row=_row,
    name=lambda node: node["id"],
    empty="no nodes",
    gives_way=("TTL", "LAST BEAT", "LABELS", "REASON", "SINCE", "MEMORY", "CORES", "HEALTH"),
)


@app.command()
def inspect(
    remote: Remote,
    nodes: Nodes = None,
    selector: Selector = None,
    state: States = None,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Show full details of nodes.

    A single node is also asked for the checks of its machine that `zlayerd doctor` makes.

    Example:
        zlayerd node inspect worker-1 -o yaml
    """
    choice = NodeChoice(nodes, selector, state)

    def fetch() -> Node | Page[Node]:
        selection = choice.find(api, fresh=False)
        selection.check()
        return selection.nodes[0] if selection.is_one else {"items": selection.nodes}

    with remote.connect() as api:
        ahead_ms = cluster_time_ms(api) - time.time() * 1000
        watching.show(
            api,
            watch,
            output_format,
            fetch,
            partial(_show, output_format, ahead_ms, None if watch else api),
        )


def _show(
    output_format: Format, ahead_ms: float, api: Api | None, content: Node | Page[Node]
) -> None:
    nodes = cast("Page[Node]", content)["items"] if "items" in content else [content]

    def draw(_: bool) -> None:
        for index, node in enumerate(nodes):
            if index:
                output.plain_line()
            _print(node, time.time() * 1000 + ahead_ms)
        if api is not None and len(nodes) == 1:
            _print_checks(api, nodes[0])

    output.show(output_format, content, [node["id"] for node in nodes], draw)


def _print_checks(api: Api, node: Node) -> None:
    """Ask a node for its checks, and print those that did not pass."""
    if not (node.get("inventory") and node["connected"]):
        return
    try:
        checks = api.node_checks_show(node["id"])
    except ApiError as error:  # Such as for a token that may only list nodes.
        checks = {"items": [], "unavailable": str(error)}
    others = [check for check in checks["items"] if check["status"] != "ok"]
    passed = f"{len(checks['items']) - len(others)} of {len(checks['items'])} passed"
    summary = f"not known: {checks['unavailable']}" if checks["unavailable"] else passed
    output.fixed([Cell("checks", "bold"), Cell(summary)], (len("next beat in"), 0))
    print_checks(others)


def _print(node: Node, now_ms: float) -> None:
    profile, resources = node["profile"], node["resources"]
    machine = " ".join(filter(None, (profile.get("os"), profile.get("arch"))))
    memory = resources["memory_bytes"] if resources else None
    disk = resources["disk_bytes"] if resources else None
    output.facts(
        [
            ("id", Cell(node["id"])),
            ("name", Cell(node["name"])),
            ("role", Cell(node["role"])),
            ("health", verdict_cell(node)),
            ("state", _state(node)),
            ("reason", Cell(_reason(node, now_ms))),
            ("since", _timestamp_cell(_since_ms(node))),
            ("enrolled", _timestamp_cell(node["enrolled_ms"])),
            ("draining", Cell(_drain_status(node))),
            ("labels", Cell(text.labels(node["labels"]))),
            ("connected", Cell(_CONNECTED[node["connected"]])),
            ("address", Cell(node["address"])),
            ("ip", Cell(node.get("ip"))),
            ("last beat", Cell(text.ago(node["last_beat_ago_ms"]))),
            ("next beat in", Cell(text.span(node["next_beat_in_ms"]))),
            ("lease left", Cell(text.span(node["lease_remaining_ms"]))),
            ("ttl", Cell(text.span(node["ttl_ms"]))),
            ("cpu", Cell(_cpu(profile, resources))),
            ("memory", Cell(_format_used_of_total(memory, profile.get("memory_bytes")))),
            ("disk", Cell(_format_used_of_total(disk, profile.get("disk_bytes")))),
            ("machine", Cell(machine)),
            ("version", Cell(profile.get("version"))),
            ("certificate", Cell(text.until(node["certificate_not_after_ms"]))),
            ("grants", Cell(" ".join(node["grants"]))),
            ("token", Cell(node["token_jti"])),
            ("incarnation", Cell(node["incarnation"])),
        ]
    )


#: The text for a node's field `connected`. That field is None if the responding server is not the
#: leader, and found no leader to ask.
_CONNECTED = {True: "yes", False: "no", None: None}


def _reason(node: Node, now_ms: float) -> str:
    """Return the reason for a node's state; for a lost node, also how long it had been silent."""
    reason, beat_ago_ms = str(node["reason"]), node["last_beat_ago_ms"]
    if node.get("detail"):
        return f"{reason}: {node['detail']}"
    if node["state"] not in ("Suspect", "Unreachable") or beat_ago_ms is None:
        return reason
    silent_ms = beat_ago_ms - (now_ms - node["since_ms"])
    return f"{reason}, {text.span(silent_ms)} after its last beat" if silent_ms >= 0 else reason


def _drain_status(node: Node) -> str:
    if node["drain"] is None:
        return "yes" if node["draining"] else "no"
    return f"{_describe_drain(node['drain'])} ({text.since(node['drain']['since_ms'])})"


def _timestamp_cell(unix_ms: float) -> Cell:
    return Cell(f"{text.since(unix_ms)} ({text.local_time(unix_ms)})")


def _cpu(profile: Profile, resources: ResourceUse | None) -> str:
    used = resources["cpu_millicores"] if resources else None
    cores = f"{profile.get('cpu_cores') or '?'} cores"
    return cores if used is None else f"{used / 1000:.2f} of {cores}"


def _format_used_of_total(used: float | None, total: float | None) -> str:
    return f"{text.size(used)} of {text.size(total or None)}"


for _verb in (
    *(remove, prune, drain, undrain, cordon, uncordon, label, unlabel, rename, grant, ungrant),
    choose,
):
    app.command()(_verb)

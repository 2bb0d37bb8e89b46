"""Tables of services, replicas and reasons."""

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, NotRequired, cast

from zlayer_native.cli import output
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.output.health import health_cell, reason_cell, verdict_cell
from zlayer_native.cli.output.listing import Listing
from zlayer_native.client.following.read_backend import Changed
from zlayer_native.model.services.rollout import reason_text
from zlayer_native.model.text import text
from zlayer_native.model.views.verdicts import ready_of
lazy from zlayer_native.client.generated.documents import (
    FormerReplica,
    LaneView,
    NodeReason,
    ReasonCount,
    ReplicaView,
    RunSummary,
    Service,
    ServiceChanged,
    ServiceShown,
    ServiceSummary,
    SupersededShown,
    VersionView,
    WrittenView,
)

if TYPE_CHECKING:

    class ListedService(ServiceSummary):
        """A service in `service ls`, which adds the published ports."""

        publish: NotRequired[list[str]]


#: Maximum number of ended replicas that a line lists.
_ENDS_NAMED = 3
#: Maximum number of replicas whose written files are named, unless the output is wide.
_WRITTEN_NAMED = 5

_STYLES = {
    "running": "green",
    "healthy": "green",
    "degraded": "yellow",
    "unhealthy": "yellow",
    "unknown": "yellow",
    "paused": "yellow",
    "rolled_back": "red",
    "held": "red",
    "failed": "red",
    "stopped": "dim",
}


def state(service: ServiceSummary) -> Cell:
    """Return the cell for a service's intent or phase (not its health). Scripts read it."""
    if service["intent"] == "remove":
        word = "removing"
    elif service["intent"] == "stop":
        word = "stopping" if service["running"] else "stopped"
    elif service["paused"]:
        word = "paused"
    elif service["phase"] in ("done", "rolled_back") and ready_of(service) < service["wanted"]:
        word = "degraded"
    elif service["phase"] == "done":
        word = "running"
    else:
        word = service["phase"]
    return _state(word)


def _state(word: str) -> Cell:
    return Cell(word, _STYLES.get(word, ""))


def _row(service: ListedService, wide: bool) -> list[Cell]:
    cells = [
        Cell(service["name"]),
        Cell(service["kind"]),
        state(service),
        Cell(f"{ready_of(service)}/{service['wanted']}"),
        Cell(service["pending"]),
        Cell(service["version"]),
        Cell(",".join(service.get("publish", ())) or None),
        health_cell(service),
        reason_cell(service),
    ]
    if wide:
        cells += [Cell(service[key]) for key in ("running", "phase", "revision", "message")]
    return cells


SERVICES: Listing[ListedService] = Listing(
    headers=(
        "NAME",
        "KIND",
        "STATE",
        "READY",
        "PENDING",
        "VERSION",
        "PUBLISHED",
        "HEALTH",
        "REASON",
    ),
    wide_headers=("RUNNING", "PHASE", "REVISION", "WAITS FOR"),
    row=_row,
    name=lambda item: item["name"],
    empty="no services; declare one with `zlayerd service apply -f FILE`",
    gives_way=("KIND", "VERSION", "PENDING", "STATE", "PUBLISHED"),
    optional=("PUBLISHED",),
)


def detail_cell(replica: ReplicaView | LaneView) -> Cell:
    """Make the cell of why a replica is being stopped, and of what its node says."""
    cause = replica.get("stop_cause")
    return Cell("; ".join(filter(None, (cause and f"cause: {cause}", replica["detail"]))))


def note_ends[Ended: ("FormerReplica", "LaneView")](
    replicas: Iterable[Ended], name: Callable[[Ended], str], wide: bool
) -> None:
    """Say why replicas have ended, in a line for each cause. Unless `wide`, name the last few."""
    by_cause: dict[str, list[str]] = {}
    for replica in replicas:
        if cause := replica.get("stop_cause"):
            node = replica["node_name"] or f"node {replica['node_id']}"
            by_cause.setdefault(cause, []).append(f"{name(replica)} on {node}")
    for reason, names in by_cause.items():
        shown = names if wide else names[-_ENDS_NAMED:]
        more = f", and {len(names) - len(shown)} more" if len(shown) < len(names) else ""
        output.note(f"ended earlier ({reason}): {', '.join(shown)}{more}")


def _replica_row(replica: ReplicaView, wide: bool) -> list[Cell]:
    ports = ",".join(f"{name}={port}" for name, port in sorted(replica["ports"].items()))
    cells = [
        Cell(replica["name"]),
        Cell(replica["node_name"]),
        _state(replica["state"]),
        Cell(text.ago(replica["since_ms_ago"])),
        Cell(replica["restarts"]),
        Cell(replica["version"]),
        Cell(ports),
        Cell(replica.get("address")),
        detail_cell(replica),
    ]
    if wide:
        cells += [Cell(replica["node_id"]), Cell(replica["fence"])]
    return cells


_REPLICAS: Listing[ReplicaView] = Listing(
    headers=(
        "REPLICA",
        "NODE",
        "STATE",
        "SINCE",
        "RESTARTS",
        "VERSION",
        "PORTS",
        "ADDRESS",
        "DETAIL",
    ),
    wide_headers=("NODE ID", "FENCE"),
    row=_replica_row,
    name=lambda item: item["name"],
    empty="no replicas",
    gives_way=("VERSION", "RESTARTS", "SINCE", "ADDRESS"),
)


#: Shown if replicas can't be placed and no reason is given. Every node gives a reason, so this
#: happens only in a cluster without nodes.
_NO_WORKERS = (
    "the cluster has no workers: enrol one with `zlayerd token create` and `zlayerd worker`, or set"
    " `cluster.mode: single-node` to run services on the server"
)


def replicas(output_format: Format, service: ServiceShown) -> None:
    """Print a service's replicas, what is waited for, and why some have no place."""
    names = (replica["name"] for replica in service["replicas"])
    output.show(output_format, service, names, lambda wide: _draw_replicas(service, wide))


def _draw_replicas(service: ServiceShown, wide: bool) -> None:
    _REPLICAS.draw(service["replicas"], wide)
    _note_network(service.get("spec", {}))
    note_ends(service.get("former", ()), lambda replica: replica["name"], wide)
    written = service.get("written", [])
    for files in written if wide else written[:_WRITTEN_NAMED]:
        output.note(_written_text(service["name"], files))
    if not wide and (more := len(written[_WRITTEN_NAMED:])):
        output.note(f"`-o wide` lists the files of {more} more replicas")
    if "verdict" in service and service["verdict"]["health"] != "ok":
        output.note(f"{service['name']}: {verdict_cell(service).text}")
    for awaited in service["waits"]:
        output.note(f"waiting for {awaited}")
    if any(map(_is_failing, service["replicas"])):
        output.note(f"hint: `zlayerd service logs {service['name']}` shows the replicas' output")
    if service["pending"]:
        output.note(f"{service['pending']} of {service['wanted']} replicas can't be placed")
        if not service["reasons"]:
            output.note(_NO_WORKERS)
    if not service.get("nodes"):
        draw_reasons(service["reasons"])
    else:
        draw_node_reasons(service["nodes"])


def _written_text(service: str, written: WrittenView) -> str:
    """Name the files that a replica has written outside volumes, and say where they are."""
    names = [f"{name} (SQLite)" for name in written["databases"]]
    names += (name for name in written["names"] if name not in written["databases"])
    if more := max(written["files"] - len(names), 0):
        names.append(f"{more} more" if names else f"{more} files")
    replica, listed = f"{service}.{written['slot']}", ", ".join(names)
    if not written["folder"]:
        return f"{replica} has written {listed}; the next replica gets only the paths in `keep`"
    until = "without expiry" if written["databases"] else "for up to 7 days"
    place = f"{written['folder']} on {written['node_name']}"
    return f"an earlier {replica} wrote {listed}: set aside {until}, in {place}"


def _is_failing(replica: ReplicaView) -> bool:
    is_restarting = replica["state"] == "starting" and replica["restarts"] > 0
    return is_restarting or replica["state"] == "unhealthy"


def _note_network(declared: Service) -> None:
    if network := declared.get("network"):
        names = network if isinstance(network, str) else ", ".join(network)
        published = ", ".join(cast("list[str]", declared.get("publish", ()))) or "nothing"
        output.note(f"addresses and ports are private to {names}; its nodes publish {published}")


def draw_node_reasons(nodes: Sequence[NodeReason]) -> None:
    """Print for each node why it has no replica."""
    rows = [
        [Cell(node["node_id"]), Cell(node["node_name"]), Cell(node["reason"]), Cell(node["text"])]
        for node in nodes
    ]
    output.table(("NODE ID", "NODE", "REASON", "TEXT"), rows)


def draw_reasons(items: Sequence[ReasonCount]) -> None:
    """Print why nodes have no replica: a line for each reason, with the closest node."""
    if items:
        output.table(
            ("NODES", "REASON", "FOR EXAMPLE"),
            [
                [
                    Cell(item["nodes"]),
                    Cell(item["reason"]),
                    Cell(reason_text(item)),
                ]
                for item in items
            ],
        )


def version_note(version: VersionView | RunSummary) -> str:
    """Return the commit and the message of a version or a run, to follow other facts."""
    note = version.get("note") or {"commit": "", "message": ""}
    commit, dash, dirty = note["commit"].partition("-")
    commit_text = f", commit {commit[:12]}{dash}{dirty}" if commit else ""
    return f"{commit_text}: {note['message']}" if note["message"] else commit_text


def superseded(lost: SupersededShown | None) -> str | None:
    """Describe a change that was made during a network partition, and then discarded."""
    if lost is None:
        return None
    action = "removed it" if lost["spec"] is None else "declared something else"
    return f"node {lost['leader']} {action} during a network partition; -o yaml shows it"


def change(output_format: Format, response: ServiceChanged, *, dry_run: bool = False) -> None:
    """Print what a change did, or would do."""
    output.show(
        output_format, response, [response["name"]], lambda _: _draw_change(response, dry_run)
    )
    if output_format is Format.NAME:  # The other formats have the notes.
        draw_notes(response)


def _draw_change(response: ServiceChanged, dry_run: bool) -> None:
    new_mark = " (new)" if response["is_new"] else ""
    would = "would be " if dry_run else ""
    moves = f" {response['move']} to move," if response["move"] else ""
    output.plain_line(
        f"{response['name']}{new_mark}: {would}version {response['version']}, {response['wanted']}"
        f" wanted, {response['start']} to start, {response['stop']} to stop,{moves}"
        f" {response['pending']} pending"
    )
    draw_notes(response)
    draw_reasons(response["reasons"])


def draw_notes(response: Changed) -> None:
    """Print the remarks on a change, on standard error."""
    for note in response["notes"]:
        output.note(f"{response['name']}: {note}")
    for node in response.get("partial", ()):
        output.note(f"node {node} does not have the change yet: it gets it when it is back")

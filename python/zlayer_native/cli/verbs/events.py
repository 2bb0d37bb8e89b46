"""`zlayerd events`: prints or follows the event log."""

import enum
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Annotated, cast

import typer

from zlayer_native.cli import options, output, projects, suggestions
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs.node.choice import listed
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.event_stream import LOST, follow
from zlayer_native.errors import ApiError
from zlayer_native.model.scalars.projects import shown as shown_name
from zlayer_native.model.text import text
lazy from zlayer_native.client.generated.documents import Event, EventsAnswer, Lost

app = options.new_app()

#: Events of one page, as many as the API gives at once.
_PAGE_MAX = 1000
#: A number that is greater than any revision of the event log.
_REVISION_MAX = (1 << 63) - 1
#: Default number of past events to print: without `--follow`, and with it.
_LIMIT, _LIMIT_FOLLOW = 100, 10
_WIDTHS = (8, 19, 13, 20, 15, 12)


class Kind(enum.StrEnum):
    """Kinds of events."""

    ENROLLED = "enrolled"
    JOINED = "joined"
    SUSPECT = "suspect"
    UNREACHABLE = "unreachable"
    RECOVERED = "recovered"
    LEFT = "left"
    REMOVED = "removed"
    DRAIN_STARTED = "drain_started"
    DRAIN_STOPPED = "drain_stopped"
    TOKEN_CREATED = "token_created"  # noqa: S105
    TOKEN_REVOKED = "token_revoked"  # noqa: S105
    EXPIRY_HELD = "expiry_held"
    SERVER_JOINED = "server_joined"
    SERVER_REMOVED = "server_removed"
    FEATURE_LEVEL_HELD = "feature_level_held"
    FEATURE_LEVEL_RELEASED = "feature_level_released"
    IDENTITY_COPIED = "identity_copied"
    CORDONED = "cordoned"
    UNCORDONED = "uncordoned"
    LABELS_CHANGED = "labels_changed"
    RENAMED = "renamed"
    GRANTS_CHANGED = "grants_changed"
    API_TOKEN_CREATED = "api_token_created"  # noqa: S105
    API_TOKEN_ROTATED = "api_token_rotated"  # noqa: S105
    API_TOKEN_REVOKED = "api_token_revoked"  # noqa: S105
    CA_ROTATION = "ca_rotation"
    CLIENT_ENROLLED = "client_enrolled"
    CLIENT_REMOVED = "client_removed"
    CLIENT_RENAMED = "client_renamed"
    INVENTORY_CHANGED = "inventory_changed"
    SERVICE_CHANGED = "service_changed"
    REPLICAS_CHANGED = "replicas_changed"
    ROLLOUT_CHANGED = "rollout_changed"
    SECRET_CHANGED = "secret_changed"  # noqa: S105
    SECRET_REMOVED = "secret_removed"  # noqa: S105
    CONFLICT = "conflict"
    SPLIT_BRAIN = "split_brain"
    RUN_STARTED = "run_started"
    RUN_SUCCEEDED = "run_succeeded"
    RUN_FAILED = "run_failed"
    RUN_CANCELLED = "run_cancelled"
    RUN_MISSED = "run_missed"
    REPLICA_ENTERED = "replica_entered"
    PROJECT_CHANGED = "project_changed"
    RUN_PREEMPTED = "run_preempted"
    FILES_DELETED = "files_deleted"
    APPLICATION_CHANGED = "application_changed"
    STALLED = "stalled"
    STALL_ENDED = "stall_ended"
    GUARD_DIED = "guard_died"
    MACHINE_CHANGED = "machine_changed"
    MACHINE_CHOSEN = "machine_chosen"
    DELETION_DEFERRED = "deletion_deferred"
    PORT_MOVED = "port_moved"


class Class(enum.StrEnum):
    """Classes of events. Each class has its own retention."""

    AUDIT = "audit"
    MEMBERSHIP = "membership"
    LIVENESS = "liveness"
    SERVICES = "services"


@dataclass(frozen=True)
class EventFilter:
    """A filter for events. An empty field matches all events.

    Attributes:
        classes: the server leaves out the others.
        kinds: types of events.
        nodes: ids in digits, and names as the events have them.
    """

    classes: Sequence[str] = ()
    kinds: Collection[str] = ()
    nodes: Collection[str] = ()

    def takes(self, event: Event) -> bool:
        """Whether an event matches `kinds` and `nodes`. The server filters by class."""
        if self.kinds and event["kind"] not in self.kinds:
            return False
        if not self.nodes:
            return True
        return bool(event["node_id"]) and any(
            node == (str(event["node_id"]) if node.isdigit() else event["node_name"])
            for node in self.nodes
        )


_KINDS = ", ".join(Kind)
_CLASSES = (
    "audit (operator actions, copied identities), membership (enrolments), liveness, or services"
    " (replicas, rollouts and runs of jobs)"
)

_STYLES = {
    "joined": "green",
    "recovered": "green",
    "suspect": "yellow",
    "unreachable": "red",
    "removed": "red",
    "expiry_held": "red",
    "split_brain": "red",
    "stalled": "yellow",
    "deletion_deferred": "yellow",
    "port_moved": "yellow",
    "stall_ended": "green",
    "guard_died": "red",
    "machine_changed": "yellow",
    "identity_copied": "red",
    "run_failed": "red",
    "run_missed": "yellow",
    "run_preempted": "yellow",
    "files_deleted": "yellow",
    "left": "dim",
}


@app.command()
def events(
    remote: Remote,
    do_follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Keep printing new events until Ctrl-C.")
    ] = False,
    after: Annotated[
        int | None,
        typer.Option(
            min=0,
            metavar="REVISION",
            help="Start after this revision instead of with the newest events.",
        ),
    ] = None,
    event_class: Annotated[
        list[Class] | None,
        typer.Option(
            "--class",
            "-c",
            metavar="CLASS",
            help=f"Show only this class of events: {_CLASSES}; repeatable.",
        ),
    ] = None,
    kind: Annotated[
        list[Kind] | None,
        typer.Option(
            "--type",
            "-t",
            metavar="TYPE",
            help=f"Show only this type of event: {_KINDS}; repeatable.",
        ),
    ] = None,
    node: Annotated[
        list[str] | None,
        typer.Option(
            "--node",
            "-n",
            metavar="NODE",
            autocompletion=suggestions.nodes,
            help="Show only events of the node with this ID or name, even if it was removed;"
            " repeatable.",
        ),
    ] = None,
    limit: Annotated[
        int | None,
        options.number(
            f"Maximum number of past events. [default: {_LIMIT}; {_LIMIT_FOLLOW} with -f, and"
            " all with -f and --after]",
            min=0,
        ),
    ] = None,
    all_projects: projects.AllProjects = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Print the newest events, or the events after a revision, oldest first.

    With -f, -o json prints one line per event. After a lost connection, the output resumes where it
    stopped: no event is printed twice, and any gap is reported.

    Examples:
        zlayerd events --follow --class liveness
        zlayerd events --node worker-1
        zlayerd events --after 1200 --type joined --type left -o json
    """
    wanted = EventFilter(
        classes=[item.value for item in event_class or ()],
        kinds={item.value for item in kind or ()},
        nodes=set(listed(node)),
    )
    with remote.connect(all_projects=all_projects) as api:
        if do_follow:
            _follow(api, output_format, after, wanted, limit, all_projects)
            return
        most = _LIMIT if limit is None else limit
        page = newest(api, wanted, most) if after is None else oldest(api, after, wanted, most)
    _print_gap(page["lost"])
    _EVENTS.show(output_format, page)
    projects.note_limit(api, all_projects, unless_named=True)


def newest(api: Api, wanted: EventFilter, most: int) -> EventsAnswer:
    """Read the last events that are wanted, as a page of the API, from the log's end."""
    before = _REVISION_MAX
    page: EventsAnswer | None = None
    items: list[Event] = []
    while True:
        size = (
            _PAGE_MAX if wanted.kinds or wanted.nodes else min(max(most - len(items), 1), _PAGE_MAX)
        )
        read = api.events_index(before=before, limit=size, class_=wanted.classes)
        page = page or read
        items = [item for item in read["items"] if wanted.takes(item)] + items
        if len(items) >= most or len(read["items"]) < size:
            # The read started at the end of the log, so no requested event is lost.
            return {**page, "items": _last(items, most), "lost": None}
        before = int(read["items"][0]["revision"])


def _last(items: list[Event], most: int) -> list[Event]:
    return items[len(items) - min(most, len(items)) :]


def oldest(api: Api, after: int, wanted: EventFilter, most: int) -> EventsAnswer:
    """Read the oldest matching events after the revision `after`, as a page of the API.

    `lost` comes from the first page. It describes the events after `after` that are no longer kept.
    """

    def read(after: int) -> EventsAnswer:
        return api.events_index(after=after, limit=_PAGE_MAX, class_=wanted.classes)

    first = page = read(after)
    if first["lost"] is not None and int(first["lost"]["resumes_after"]) < after:
        page = read(int(first["lost"]["resumes_after"]))
    items: list[Event] = []
    while True:
        items += [item for item in page["items"] if wanted.takes(item)]
        if not page["items"] or len(items) >= most:
            return {**page, "items": items[:most], "lost": first["lost"]}
        page = read(int(page["items"][-1]["revision"]))


def _follow(
    api: Api,
    output_format: Format,
    after: int | None,
    wanted: EventFilter,
    limit: int | None,
    all_projects: bool,
) -> None:
    if limit is not None or after is None:
        most = _LIMIT_FOLLOW if limit is None else limit
        # Print the most recent events, then follow from the revision of that response.
        past = newest(api, wanted, most)
        shown = [item for item in past["items"] if after is None or item["revision"] > after]
        after = max(int(past["revision"]), after or 0)
    else:
        shown = []
        if api.project_query:
            newest(api, EventFilter(), 0)  # Its answer says whether there are other projects.
    projects.note_limit(api, all_projects, unless_named=True)
    if output_format in (Format.TABLE, Format.WIDE):
        output.fixed([Cell(header) for header in _EVENTS.headers], (*_WIDTHS, 0))
    for item in shown:
        _print(output_format, item)
    for frame in follow(api, after, classes=wanted.classes, on_break=_print_reconnect):
        if frame.kind == LOST:
            _print_gap(cast("Lost", frame.document))
        elif wanted.takes(event := cast("Event", frame.document)):
            _print(output_format, event)


def _print(output_format: Format, item: Event) -> None:
    output.item(
        output_format, item, item["revision"], lambda: output.fixed(_row(item), (*_WIDTHS, 0))
    )


def _row(item: Event, _wide: bool = False) -> list[Cell]:
    about = f"{item['node_id']} {item['node_name']}".rstrip() if item["node_id"] else ""
    return [
        Cell(item["revision"]),
        Cell(text.local_time(item["at_ms"])),
        Cell(item["kind"], _STYLES.get(str(item["kind"]), "")),
        Cell(about or shown_name(item.get("service", ""))),
        Cell(item["reason"]),
        Cell(item.get("actor")),
        Cell(_detail(item)),
    ]


_EVENTS: Listing[Event] = Listing(
    headers=("REVISION", "TIME", "TYPE", "NODE", "REASON", "ACTOR", "DETAIL"),
    row=_row,
    name=lambda event: event["revision"],
    empty="no events",
    gives_way=("ACTOR", "REVISION"),
)


def _detail(item: Event) -> str:
    detail, folded = str(item.get("text") or item["detail"]), int(item.get("folded", 0))
    if not folded:
        return detail
    return "; ".join(filter(None, (detail, f"{folded} earlier changes are not listed")))


def _print_gap(lost: Lost | None) -> None:
    if lost is None:
        return
    if lost.get("why") == "ahead_of_the_log":
        output.note(
            f"revision {lost['after']} is ahead of the log, which ends at {lost['revision']}: it is"
            " another log, read from its start"
        )
    elif lost.get("why") == "other_history":
        output.note(
            f"revision {lost['after']} is another event in this log, as after a restore: it is"
            " read from its start"
        )
    else:
        first, last = lost["after"] + 1, lost["complete_from"] - 1
        output.note(f"some events from {first} to {last} are no longer kept")


def _print_reconnect(error: ApiError | None, revision: int) -> None:
    reason = "the server ended the stream" if error is None else str(error)
    output.note(f"{reason}; resuming after revision {revision}")

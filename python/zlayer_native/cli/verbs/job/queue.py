"""`zlayerd queue`."""

from collections.abc import Sequence
from functools import partial
from typing import Annotated

import typer

from zlayer_native.cli import options, output, projects
from zlayer_native.cli.output import Cell, Format, resources, watching
from zlayer_native.cli.output.health import advice_cell
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.paging import read_queue
from zlayer_native.model.jobs.queue import shown_command
from zlayer_native.model.text import text
lazy from zlayer_native.client.generated.documents import QueueEntry, QueueView

app = options.new_app()

_HEADERS = ("POS", "PROJECT", "OWNER", "NAME", "PRIORITY", "RESOURCES", "RUNNING", "WAITING", "AGE")
#: Nodes of an entry, and characters of its command, that are shown without `-o wide`.
_NODES_SHOWN, _COMMAND_SHOWN = 2, 24


def _row(entry: QueueEntry, now_ms: int, wide: bool, has_starts: bool) -> list[Cell]:
    return [
        Cell(entry["position"]),
        Cell(entry["project"]),
        Cell(entry["owner"]),
        Cell(entry["name"]),
        Cell("service" if entry["run"] is None else entry["priority"]),
        Cell(resources.listed(entry["resources"])),
        Cell(entry["running"], "cyan" if entry["running"] else ""),
        Cell(entry["waiting"], "yellow" if entry["waiting"] else ""),
        Cell(text.span(max(0, now_ms - entry["created_ms"]))),
        *([Cell(_start(entry.get("expected_start_ms"), now_ms))] if has_starts else []),
        *([Cell(entry["run"]), Cell(entry["preemptible"])] if wide else []),
        Cell(_nodes(entry.get("nodes", ()), wide)),
        Cell(_truncate_command(shown_command(entry.get("command", "")), wide)),
        advice_cell(entry["reason"] and entry["reason"].removeprefix("waiting for room: ")),
    ]


def _start(expected_ms: int | None, now_ms: int) -> str | None:
    if expected_ms is None:
        return None
    return f"in {text.span(expected_ms - now_ms)}" if expected_ms >= now_ms + 1000 else "now"


def _nodes(names: Sequence[str], wide: bool) -> str:
    return ",".join(names if wide or len(names) <= _NODES_SHOWN else [*names[:_NODES_SHOWN], "…"])


def _truncate_command(command: str, wide: bool) -> str:
    return command if wide or len(command) <= _COMMAND_SHOWN else f"{command[:_COMMAND_SHOWN]}…"


def _draw(view: QueueView, wide: bool) -> None:
    items = view["items"]
    has_starts = any("expected_start_ms" in entry for entry in items)
    optional = ("START",) * has_starts + ("RUN", "PREEMPTIBLE") * wide
    output.table(
        (*_HEADERS, *optional, "NODE", "COMMAND", "WHY"),
        [_row(entry, view["now_ms"], wide, has_starts) for entry in items],
        gives_way=() if wide else ("PRIORITY", "AGE", "COMMAND", "NODE"),
    )
    if (more := view["total"] - len(items)) > 0:
        output.note(f"and {more} more; see --all, --waiting and --owner")
    shown = {entry["project"] for entry in items}
    for totals in view["projects"]:
        is_shown = totals["project"] in shown or len(view["projects"]) == 1
        if is_shown and (quota := resources.in_use(totals["held"], totals["quota"])):
            output.note(f"quota of {totals['project']}: {quota}")
    reserved = resources.in_use(view["held"], view["capacity"])
    output.note(f"cluster: {reserved} reserved; {view['waiting']} waiting for room")


@app.command()
def command(
    remote: Remote,
    owner: Annotated[
        str, typer.Option(metavar="NAME", help="Only the work of the token with this name.")
    ] = "",
    waiting: Annotated[bool, typer.Option("--waiting", help="Only work that waits.")] = False,
    limit: Annotated[
        int, typer.Option(metavar="N", min=1, help="Maximum number of entries.")
    ] = 100,
    everything: Annotated[bool, typer.Option("--all", help="List all entries.")] = False,
    all_projects: projects.AllProjects = False,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Show what runs and what waits, in the scheduler's order, and why it waits.

    POS is the place among all that wait for room, and RESOURCES are those of one task or replica.
    START is the expected start, which is shown if the running tasks' time limits give one.
    Without a project, it covers all that the token may see.

    Examples:
        zlayerd queue --watch
        zlayerd queue --project vision --owner ada
    """

    def fetch() -> QueueView:
        return read_queue(api, None if everything else limit, owner=owner, waiting=waiting)

    def show(view: QueueView) -> None:
        output.show(
            output_format, view, (entry["name"] for entry in view["items"]), partial(_draw, view)
        )
        projects.note_limit(api, all_projects, unless_named=True)

    with remote.connect(all_projects=all_projects) as api:
        watching.show(api, watch, output_format, fetch, show)

"""`zlayerd top`."""

from functools import partial
from typing import Annotated

import typer

from zlayer_native.cli import options, projects, suggestions
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.listing import Listing
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.text import text
lazy from zlayer_native.client.generated.documents import ReplicaUsage

app = options.new_app()


def _row(usage: ReplicaUsage, wide: bool) -> list[Cell]:
    cpu, memory = usage["cpu"], usage["memory_bytes"]
    is_over = [
        0 < usage["asked_cpu"] < (cpu or 0) / 1.1,
        0 < usage["asked_memory_bytes"] < (memory or 0),
    ]
    return [
        Cell(usage["name"]),
        Cell(usage["node"]),
        Cell(None if cpu is None else f"{cpu:.2f}", "yellow" if is_over[0] else ""),
        Cell(usage["asked_cpu"] or None),
        Cell(None if memory is None else text.size(memory), "yellow" if is_over[1] else ""),
        Cell(text.size(usage["asked_memory_bytes"]) if usage["asked_memory_bytes"] else None),
        Cell(usage["gpus"] or None),
        Cell(usage["detail"]),
        *([Cell(usage["node_id"])] if wide else []),
    ]


_USAGE: Listing[ReplicaUsage] = Listing(
    headers=("NAME", "NODE", "CPU", "CPU ASKED", "MEMORY", "MEMORY ASKED", "GPUS", "DETAIL"),
    wide_headers=("NODE ID",),
    row=_row,
    name=lambda replica: replica["name"],
    empty="no replica or task of this project is running",
)


@app.command()
def command(
    remote: Remote,
    names: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[NAME]...",
            autocompletion=suggestions.services,
            help="Services and jobs; all by default.",
        ),
    ] = None,
    all_projects: projects.AllProjects = False,
    watch: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Show the cores and the memory that replicas and tasks use, next to what they reserved.

    Examples:
        zlayerd top --watch
        zlayerd top web sweep
    """
    if names and all_projects:
        raise typer.BadParameter("-A takes no names: write PROJECT/NAME instead")
    with remote.connect(all_projects=all_projects) as api:
        listing = _USAGE if names else projects.across(_USAGE, api, all_projects)
        fetch = partial(api.usage_index, name=names, all_projects=all_projects)
        watching.show(api, watch, output_format, fetch, partial(listing.show, output_format))

"""`zlayerd volume`: the named volumes of services."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from zlayer_native.api_client.connection import Remote
from zlayer_native.api_client.paths import VOLUMES, volume_path
from zlayer_native.cli import options, output, projects, suggestions
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.output.confirm import check_can_ask, confirm
from zlayer_native.cli.output.listing import Listing
from zlayer_native.process import text

app = options.new_app("List, inspect and remove the named volumes of services.", group=True)

#: Seconds to wait for a worker to delete the files. Chosen: enough for millions.
_REMOVE_SECS = 600.0

_Name = Annotated[
    str,
    typer.Argument(
        metavar="VOLUME",
        autocompletion=suggestions.volumes,
        help="Service, slot and name of the volume, such as db.0.data.",
    ),
]


@app.command("ls")
def list_command(
    remote: Remote, all_projects: projects.AllProjects = False, form: options.Output = Format.TABLE
) -> None:
    """List volumes with their nodes and sizes; without --project, those of all projects.

    Example:
        zlayerd volume ls
    """
    with remote.connect(all_projects=all_projects) as api:
        _VOLUMES.show(form, api.get(VOLUMES, {"sizes": "true"}))
    projects.note_limit(api, all_projects, unless_named=True)


def _node(item: dict[str, Any]) -> str:
    removed = " (removed)" if item["node"] is None else ""
    return f"{item['node'] or item['node_id']}{removed}"


def _size(item: dict[str, Any]) -> str:
    return "unknown" if item["size_bytes"] is None else text.size(item["size_bytes"])


def _row(item: dict[str, Any], wide: bool) -> list[Cell]:
    cells = [item["name"], item["project"], _node(item), _size(item), item["state"]]
    more = [item["path"] or "-", item["detail"] or "-"] if wide else []
    return [*map(Cell, (*cells, text.since(item["created_ms"]), *more))]


_VOLUMES = Listing(
    headers=("NAME", "PROJECT", "NODE", "SIZE", "STATE", "CREATED"),
    wide_headers=("PATH", "DETAIL"),
    row=_row,
    name="name",
    empty="no volumes",
)


@app.command()
def inspect(remote: Remote, name: _Name, form: options.Output = Format.TABLE) -> None:
    """Show a volume, with its folder on its node.

    Example:
        zlayerd volume inspect db.0.data
    """
    with remote.connect() as api:
        item = api.get(volume_path(name))
    titles = map(str.lower, (*_VOLUMES.headers, *_VOLUMES.wide_headers))
    facts = [*zip(titles, _row(item, True), strict=True)]
    output.item(form, item, name, lambda: output.facts(facts))


@app.command("rm")
def remove(
    remote: Remote,
    name: _Name,
    yes: options.Yes = False,
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            help="Also remove it if its node can't be reached, or if its slot is waiting for it."
            " The slot then starts without the data.",
        ),
    ] = False,
    form: options.Output = Format.TABLE,
) -> None:
    """Delete a volume and its data permanently. The command fails while a replica has it.

    Example:
        zlayerd volume rm db.0.data
    """
    check_can_ask(yes)
    if not yes:
        with remote.connect() as api:
            item = api.get(volume_path(name))
        facts = f"project {item['project']}, node {_node(item)}, size {_size(item)}"
        confirm(f"Delete volume {name} ({facts}) for good?")
    with remote.connect(None if "timeout" in remote.typed else _REMOVE_SECS) as api:
        done = api.delete(volume_path(name), {"force": "true"} if force else None)
    left = "forgotten; its folder is still on that machine, where the slot would find it again"
    output.outcome(form, done, name, f"{name}: {'removed' if done['data_deleted'] else left}")

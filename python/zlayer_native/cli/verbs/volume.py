"""`zlayerd volume`: the named volumes of services."""

from typing import Annotated, cast

import typer

from zlayer_native.cli import options, output, projects, suggestions
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.output.confirm import check_can_ask, confirm
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs import volume_transfers
from zlayer_native.cli.verbs.volume_transfers import Name, node_option
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.text import text
from zlayer_native.system.processes import exits
lazy from zlayer_native.client.generated.documents import (
    FoundVolume,
    VolumeAdopted,
    VolumeSkipped,
    VolumeSummary,
)
lazy from zlayer_native.client.http.paging import Page

app = options.new_app("List, copy, move and remove the named volumes of services.", group=True)

#: Seconds to wait for a worker to delete millions of files, or to stop a replica.
_REMOVE_SECS = 600.0


@app.command("ls")
def list_command(
    remote: Remote,
    all_projects: projects.AllProjects = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List volumes with their nodes and sizes; without --project, those of all projects.

    A volume is `missing` if its node does not have its data. Data on a node that belongs to no
    volume is `found`: `volume adopt` uses it, and `volume rm --node` deletes it.

    Example:
        zlayerd volume ls
    """
    with remote.connect(all_projects=all_projects) as api:
        listed = api.volumes_index(sizes=True)
    page = {key: value for key, value in listed.items() if key != "found"}
    page["items"] = [*listed["items"], *listed.get("found", ())]
    _VOLUMES.show(output_format, cast("Page[VolumeSummary | FoundVolume]", page))
    projects.note_limit(api, all_projects, unless_named=True)


def _node(item: VolumeSummary | FoundVolume) -> str:
    removed = " (removed)" if item["node"] is None else ""
    return f"{item['node'] or item['node_id']}{removed}"


def _size(item: VolumeSummary | FoundVolume) -> str:
    return "unknown" if item["size_bytes"] is None else text.size(item["size_bytes"])


def _row(item: VolumeSummary | FoundVolume, wide: bool) -> list[Cell]:
    state: str = item["state"]
    created = users = "-"
    if item["state"] != "found":
        state = "missing" if item.get("is_missing") else state
        created = text.since(item["created_ms"])
        users = ",".join(item.get("users", ()))
    cells = [item["name"], item["project"], _node(item), _size(item), state]
    more = [item["path"] or "-", item["detail"] or "-", users or "-"] if wide else []
    return [*map(Cell, (*cells, created, *more))]


_VOLUMES: Listing[VolumeSummary | FoundVolume] = Listing(
    headers=("NAME", "PROJECT", "NODE", "SIZE", "STATE", "CREATED"),
    wide_headers=("PATH", "DETAIL", "USERS"),
    row=_row,
    name=lambda volume: volume["name"],
    empty="no volumes",
)


@app.command()
def inspect(remote: Remote, name: Name, output_format: options.Output = Format.TABLE) -> None:
    """Show a volume, with its folder on its node.

    Example:
        zlayerd volume inspect db.0.data
    """
    with remote.connect() as api:
        item = api.volumes_show(name)
    titles = map(str.lower, (*_VOLUMES.headers, *_VOLUMES.wide_headers))
    facts = [*zip(titles, _row(item, True), strict=True)]
    output.item(output_format, item, name, lambda: output.facts(facts))


app.command("export")(volume_transfers.export)
app.command("import")(volume_transfers.import_)
app.command("move")(volume_transfers.move)


@app.command()
def adopt(
    remote: Remote,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="VOLUME",
            autocompletion=suggestions.volumes,
            help="A volume that `volume ls` lists as found, such as db.0.data.",
        ),
    ] = None,
    node: Annotated[
        str | None, node_option("--node", "Node that has the data; needed if several have.")
    ] = None,
    everything: Annotated[
        bool, typer.Option("--all", help="Adopt all found volumes, of all projects.")
    ] = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Use data that was found on a node, after a restore or a new enrolment. Nothing is deleted.

    It needs an admin token without a project. With --all, data that two nodes claim or that may be
    out of date is left as it is, and the exit code is 3.

    Examples:
        zlayerd volume adopt --all
        zlayerd volume adopt db.0.data --node worker-2
    """
    if everything == (name is not None) or (everything and node is not None):
        raise typer.BadParameter("expected either a volume, optionally with --node, or --all")
    with remote.connect(None if "timeout" in remote.typed else _REMOVE_SECS) as api:
        if name is not None:
            adopted = api.volumes_adopt(name, {} if node is None else {"node": node})
            output.outcome(output_format, adopted, adopted["name"], _adoption_message(adopted))
            return
        done = api.volumes_adopt_all()

    def draw(_: bool) -> None:
        for item in done["adopted"]:
            output.plain_line(_adoption_message(item))

    output.show(output_format, done, (item["name"] for item in done["adopted"]), draw)
    for item in done["skipped"]:
        output.note(f"not adopted: {_display_name(item)}: {item['why']}")
    if done["skipped"]:
        raise typer.Exit(exits.DEGRADED)
    if not done["adopted"]:
        output.note("no volumes were found; a worker reports its own once it is connected")


def _display_name(item: VolumeAdopted | VolumeSkipped) -> str:
    return str(
        item["name"] if item["project"] == "default" else f"{item['project']}/{item['name']}"
    )


def _adoption_message(item: VolumeAdopted) -> str:
    return f"{_display_name(item)}: adopted on node {item['node']}"


@app.command("rm")
def remove(
    remote: Remote,
    name: Name,
    yes: options.Yes = False,
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            help="Also remove it if its node can't be reached, or if its slot is waiting for it."
            " The slot then starts without the data.",
        ),
    ] = False,
    output_format: options.Output = Format.TABLE,
    node: Annotated[
        str | None, node_option("--node", "Delete only the data that was found on this node.")
    ] = None,
) -> None:
    """Delete a volume and its data permanently. The command fails while a replica has it.

    Examples:
        zlayerd volume rm db.0.data
        zlayerd volume rm db.0.data --node worker-1
    """
    # An empty node would be omitted from the request, which would then select the volume itself.
    if node == "":
        raise typer.BadParameter("expected the ID or name of a node", param_hint="--node")
    check_can_ask(yes)
    if not yes and node is not None:
        confirm(f"Delete the data of {name} that was found on node {node} for good?")
    elif not yes:
        with remote.connect() as api:
            item = api.volumes_show(name)
        facts = f"project {item['project']}, node {_node(item)}, size {_size(item)}"
        confirm(f"Delete volume {name} ({facts}) for good?")
    with remote.connect(None if "timeout" in remote.typed else _REMOVE_SECS) as api:
        done = api.volumes_remove(name, force=force, node=node)
    outcome = "forgotten; what that machine has of it stays, and is listed as `found`"
    output.outcome(
        output_format, done, name, f"{name}: {'removed' if done['data_deleted'] else outcome}"
    )

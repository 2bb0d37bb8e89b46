"""`zlayerd client`: the clients of the cluster."""

from functools import partial
from typing import Annotated, Any

import typer

from zlayer_native.cli import options, suggestions
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs.node.choice import NodeChoice, change_each, id_and_name
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.node_lookup import Directory, list_clients
from zlayer_native.model.text import text
lazy from zlayer_native.client.generated.documents import ClientView

app = options.new_app(
    "List and remove clients: programs that use the cluster but are not nodes.", group=True
)


@app.command("ls")
def list_command(
    remote: Remote, watch: options.Watch = False, output_format: options.Output = Format.TABLE
) -> None:
    """List clients, sorted by ID.

    Example:
        zlayerd client ls -o wide
    """
    with remote.connect() as api:
        watching.show(
            api,
            watch,
            output_format,
            lambda: list_clients(api),
            partial(_CLIENTS.show, output_format),
        )


def _row(client: ClientView, wide: bool) -> list[Cell]:
    row = [
        Cell(client["id"]),
        Cell(client["name"]),
        Cell(text.since(client["enrolled_ms"])),
        Cell(" ".join(client["grants"])),
    ]
    if wide:
        row += [
            Cell(text.until(client["certificate_not_after_ms"])),
            Cell(client["profile"].get("version")),
            Cell(client["token_jti"]),
        ]
    return row


_CLIENTS: Listing[ClientView] = Listing(
    headers=("ID", "NAME", "ENROLLED", "GRANTS"),
    wide_headers=("CERTIFICATE", "VERSION", "TOKEN"),
    row=_row,
    name=lambda client: client["id"],
    empty="no clients; `zlayerd token create --role client` makes a token for one",
    gives_way=("ENROLLED",),
)


@app.command()
def remove(
    remote: Remote,
    clients: Annotated[
        list[str],
        typer.Argument(
            metavar="CLIENT",
            autocompletion=suggestions.clients,
            help="IDs or unique names of clients.",
        ),
    ],
    output_format: options.Output = Format.TABLE,
) -> None:
    """Remove clients permanently: their certificates stop working.

    If any of the clients does not exist, none is removed.

    Example:
        zlayerd client remove reporter
    """
    with remote.connect() as api:
        selection = NodeChoice(clients, None, None).find_named(Directory(api).client)
        selection.check()

        def change(client: ClientView) -> tuple[Any, str]:
            return api.nodes_remove(client["id"]), f"removed {id_and_name(client)}"

        change_each(selection, output_format, change, verb="remove").check()

"""Another name for a worker or a client: `zlayerd node rename`."""

from typing import Annotated

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.node.choice import named
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.node_lookup import Directory


def rename(
    remote: Remote,
    node: Annotated[
        str,
        typer.Argument(
            metavar="NODE",
            autocompletion=suggestions.nodes_and_clients,
            help="ID or unique name of a worker or client.",
        ),
    ],
    name: Annotated[
        str, typer.Argument(metavar="NEW-NAME", help="The new name; it does not have to be unique.")
    ],
    output_format: options.Output = Format.TABLE,
) -> None:
    """Rename a worker or a client; its ID does not change.

    Example:
        zlayerd node rename worker-1 gpu-7
    """
    with remote.connect() as api:
        identity = Directory(api).identity(node)
        response = api.nodes_rename(identity["id"], {"name": name})
    output.outcome(
        output_format, response, response["id"], f"{named([identity])} is {response['name']} now"
    )

"""The choice between two machines that have claimed one node: `zlayerd node choose`."""

from enum import StrEnum
from typing import Annotated

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.node.choice import named
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.node_lookup import Directory


class Machine(StrEnum):
    """Which of two machines that claim the same node identity may keep it."""

    CURRENT = "current"
    REFUSED = "refused"


_OUTCOMES = {
    Machine.CURRENT: "stays on its current machine, and the other one stays refused",
    Machine.REFUSED: "belongs to the machine that was refused: start the worker there",
}


def choose(
    remote: Remote,
    node: Annotated[
        str,
        typer.Argument(
            metavar="NODE", autocompletion=suggestions.nodes, help="ID or unique name of a worker."
        ),
    ],
    machine: Annotated[
        Machine,
        typer.Argument(
            metavar="MACHINE",
            help="current keeps the machine that is the node now. refused stops its worker and"
            " replicas, and admits the other one.",
        ),
    ],
    output_format: options.Output = Format.TABLE,
) -> None:
    """Choose between two machines that have claimed one node.

    Example:
        zlayerd node choose worker-1 current
    """
    with remote.connect() as api:
        identity = Directory(api).identity(node)
        response = api.nodes_choose_machine(identity["id"], {"machine": machine.value})
    output.outcome(
        output_format, response, response["id"], f"{named([identity])} {_OUTCOMES[machine]}"
    )

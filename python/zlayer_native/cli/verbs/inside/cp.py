"""`zlayerd cp`."""

from __future__ import annotations

from functools import partial
from typing import Annotated

import typer

from zlayer_native.api_client.connection import Remote
from zlayer_native.cli import options
from zlayer_native.cli.output.transfer import transfer_bar
from zlayer_native.cli.verbs.inside.signals import Signals

app = options.new_app()


@app.command()
def command(
    remote: Remote,
    source: Annotated[
        str,
        typer.Argument(metavar="SOURCE", help="A local path, or TARGET:PATH such as web.0:a.csv."),
    ],
    destination: Annotated[
        str, typer.Argument(metavar="DESTINATION", help="The other of the two.")
    ],
    _recursive: Annotated[
        bool, typer.Option("--recursive", "-r", help="Has no effect: it is implied.")
    ] = False,
) -> None:
    """Copy a file or folder to or from a replica or a running task, as `cp -r` does.

    A relative PATH begins in the replica's working directory. The copy has the rights of the
    replica's account. A copy that is cut leaves nothing under the final name.

    Examples:
        zlayerd cp web.0:report.csv .
        zlayerd cp fixtures web:data/
    """
    from zlayer_native.cli.following import backend_of, complete
    from zlayer_native.inside.copying import copy

    signals = Signals()
    with remote.connect() as api, transfer_bar() as show, signals.handled():
        signals.release()
        complete(copy(backend_of(api), source, destination, partial(show, source)))

"""`zlayerd cp`."""

from functools import partial
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output.transfer import transfer_bar
from zlayer_native.cli.verbs.inside.signals import Signals
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import Refused
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.following import backend_of, complete
lazy from zlayer_native.client.inside.copying import INCOMPLETE, copy

app = options.new_app()


@app.command()
def command(
    remote: Remote,
    source: Annotated[
        str,
        typer.Argument(metavar="SOURCE", help="A local path, or TARGET:PATH such as web.0:a.csv."),
    ],
    destination: Annotated[
        str,
        typer.Argument(
            metavar="DESTINATION", help="TARGET:PATH if SOURCE is local, else a local path."
        ),
    ],
    exclude: Annotated[
        list[str] | None,
        typer.Option(metavar="PATTERN", help="Skip files that match, at any depth; repeatable."),
    ] = None,
    run: Annotated[
        int | None,
        typer.Option(metavar="N", min=1, help="Copy from a task of this run, not of the newest."),
    ] = None,
    _recursive: Annotated[
        bool, typer.Option("--recursive", "-r", help="Has no effect: it is implied.")
    ] = False,
) -> None:
    """Copy a file or folder to or from a replica or a task, as `cp -r` does.

    A relative PATH begins in the replica's working directory. The copy has the rights of the
    replica's account. An interrupted copy leaves nothing under the final name. After a task has
    ended, the files that it has left can still be copied from it.

    The exit code is 3 if the copy was made without something that it names: a link that leads
    outside, or a file that can't be read, or that vanished or shrank meanwhile.

    Write a local name that has a colon as ./NAME. A PATTERN with a slash, such as logs/*.txt,
    matches the end of a path. The worker needs /bin/sh, tar and coreutils.

    Examples:
        zlayerd cp web.0:report.csv .
        zlayerd cp fixtures web:data/
        zlayerd cp train.0:. results --exclude .venv --exclude '*.tmp'
    """
    signals = Signals()
    try:
        with remote.connect() as api, transfer_bar() as show, signals.handled():
            signals.release()
            ends = (source, destination, partial(show, source))
            complete(copy(backend_of(api), *ends, exclude=exclude or (), run=run))
    except Refused as error:
        if error.code != INCOMPLETE:
            raise
        for line in str(error).splitlines():
            output.note(line)
        output.note("all else was copied; --exclude PATTERN leaves such files out without an error")
        raise typer.Exit(exits.DEGRADED) from None

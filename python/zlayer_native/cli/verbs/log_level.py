"""`zlayerd log-level`: change what a running server logs."""

from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Format
from zlayer_native.client.http.connection import Remote

app = options.new_app()


@app.command("log-level")
def log_level(
    remote: Remote,
    level: Annotated[
        str,
        typer.Argument(
            help="New log level: debug, info, warning or error, optionally with levels per module,"
            " such as info,zlayer_raft=debug."
        ),
    ],
    output_format: options.Output = Format.TABLE,
) -> None:
    """Change the log level of one server, until it restarts or receives SIGHUP.

    Example:
        zlayerd log-level info,zlayer_raft=debug
    """
    with remote.connect() as api:
        changed = api.log_level_put({"level": level})
    output.outcome(output_format, changed, changed["level"], f"log level: {changed['level']}")

"""`zlayerd exec`."""

import sys
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.verbs.inside.options import Interactive, Target, Terminal, passes_input
from zlayer_native.cli.verbs.inside.signals import Signals
from zlayer_native.cli.verbs.inside.unused_input import has_unused_input
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.text import suggested
lazy from zlayer_native.cli.verbs.inside.terminal import converse

app = options.new_app()


@app.command()
def command(
    remote: Remote,
    target: Target,
    words: Annotated[
        list[str], typer.Argument(metavar="-- COMMAND", help="The program and its arguments.")
    ],
    interactive: Interactive = False,
    terminal: Terminal = False,
    user: Annotated[
        str | None,
        typer.Option(
            "--user",
            "-u",
            metavar="USER",
            help="Run as this account, if the replica could declare it as `user`; in an image also"
            " USER:GROUP.",
        ),
    ] = None,
) -> None:
    """Run a command in a replica or a running task, with its account, folder and variables.

    The exit code is the command's: 128+N after signal N, 127 if it could not be started. The
    command is stopped when its replica stops, or when this process ends.

    When the command ends, its remaining processes get SIGTERM, or SIGHUP on a terminal, and are
    killed 10 s later. On a terminal, `~.` at the start of a line ends the session, and `~~` types
    `~`. The session also ends if the server is silent for 30 s.

    A service or job with exactly the name TARGET wins over a replica or task. Of a service's
    replicas, a healthy one is preferred.

    Examples:
        zlayerd exec web -- python manage.py check
        zlayerd exec -it sweep.7 -- bash
        zlayerd exec -i --user postgres db -- psql < dump.sql
    """
    if sys.argv[-len(words) :] != words:  # The parser consumed some, such as the -i of `sed -i`.
        reason = f"put -- before the command: `zlayerd exec {target} -- {words[0]} …`"
        raise typer.BadParameter(suggested.completed(reason))
    has_input = passes_input(interactive, terminal)
    signals = Signals()
    if not has_input and has_unused_input():
        output.note("standard input is not passed to the command: add -i")
    with remote.connect() as api, signals.handled():
        signals.release()
        code = converse(
            api, target, "exec", words, has_input=has_input, has_terminal=terminal, user=user
        )
    raise SystemExit(code)

"""What the verbs that reach into replicas share."""

import os
import sys
from typing import Annotated

import typer

from zlayer_native.cli import suggestions
from zlayer_native.model.text.text import note

Target = Annotated[
    str,
    typer.Argument(
        metavar="TARGET",
        autocompletion=suggestions.services,
        help="A service or job, or one of its replicas or tasks, such as web.3.",
    ),
]
Interactive = Annotated[bool, typer.Option("--interactive", "-i", help="Pass standard input on.")]
Terminal = Annotated[
    bool,
    typer.Option(
        "--tty", "-t", help="Give the command a terminal. On a terminal, this implies -i."
    ),
]


def passes_input(interactive: bool, terminal: bool) -> bool:
    """Whether to forward standard input. On a terminal, `-t` implies `-i`."""
    if interactive and terminal and not os.isatty(0):
        note("standard input is not a terminal, so the command may miss its end: leave out -t")
    # If standard input is closed, descriptor 0 will be reused for a connection.
    return sys.stdin is not None and (interactive or (terminal and os.isatty(0)))

"""Confirmation prompts for irreversible changes."""

import sys

import typer

from zlayer_native.cli import output
from zlayer_native.model.text import text
from zlayer_native.system.processes import exits

#: A terminal's longest line.
_ANSWER_CHARACTERS_MAX = 4096


def check_can_ask(yes: bool) -> None:
    """Fail if the command needs confirmation and can't prompt for it.

    Raises:
        typer.BadParameter: standard input is no terminal, and `--yes` was not given.
    """
    if not yes and not sys.stdin.isatty():
        raise typer.BadParameter("there is no terminal to ask for confirmation: pass --yes")


def confirm(question: str, *, refused: str = "nothing was removed") -> None:
    """Ask, and end the command unless the answer is yes.

    Args:
        question: without the choice of answers.
        refused: the message to print if the user declines.
    """
    print(text.plain(f"{question} [y/N]: "), end="", file=sys.stderr, flush=True)
    if sys.stdin.readline(_ANSWER_CHARACTERS_MAX).strip().lower() not in ("y", "yes"):
        output.note(refused)
        raise typer.Exit(exits.ERROR)

"""The question before a change that can't be taken back."""

from __future__ import annotations

import sys

import typer

from zlayer_native.cli import output
from zlayer_native.model.text import text
from zlayer_native.system.processes import exits

#: A terminal's longest line.
_ANSWER_CHARACTERS_MAX = 4096


def check_can_ask(yes: bool) -> None:
    """Refuse a command that would ask where nobody can answer.

    Raises:
        typer.BadParameter: standard input is no terminal, and `--yes` was not given.
    """
    if not yes and not sys.stdin.isatty():
        raise typer.BadParameter("there is no terminal to ask for confirmation: pass --yes")


def confirm(question: str, *, refused: str = "nothing was removed") -> None:
    """Ask, and end the command unless the answer is yes.

    Args:
        question: without the choice of answers.
        refused: what is said after another answer.
    """
    print(text.plain(f"{question} [y/N]: "), end="", file=sys.stderr, flush=True)
    if sys.stdin.readline(_ANSWER_CHARACTERS_MAX).strip().lower() not in ("y", "yes"):
        output.note(refused)
        raise typer.Exit(exits.ERROR)

"""The page of `zlayerd`'s verbs and options, from what `--help` is made of."""

import inspect
from collections import Counter
from collections.abc import Iterator
from typing import Any

import typer

from references.markdown import docstring, table
from zlayer_native.cli.command_tree import load
from zlayer_native.cli.main import command
from zlayer_native.cli.verb_table import PROGRAM

#: Commands with the same option from which on the page has it once. Chosen: it is the client's.
_SHARED_BY = 10


def page() -> str:
    """Return the page."""
    program = command()
    found: list[Any] = []
    with typer.Context(program, info_name=PROGRAM) as context:
        for name, lazy in program.commands.items():
            found += _contexts(load(lazy.module), name, context)
        options = {each.command_path: _options(each) for each in found}
    counts = Counter(option for each in options.values() for option in each)
    shared = [
        option
        for option, count in counts.items()
        if count >= _SHARED_BY and option[0].startswith("`-")
    ]
    parts = [f"# Command line\n\n{_prose(program.help)}{_prose(program.epilog)}"]
    parts.append(f"Many commands take these options:\n\n{table(('option', 'meaning'), shared)}")
    for each in found:
        own = [option for option in options[each.command_path] if option not in shared]
        parts.append(f"{'#' * len(each.command_path.split())} {each.command_path}\n\n")
        parts.append(_prose(each.command.help))
        if not hasattr(each.command, "commands"):
            usage = " ".join([each.command_path, *each.command.collect_usage_pieces(each)])
            parts.append(f"```text\n{usage}\n```\n\n{table(('option', 'meaning'), own)}")
    return "".join(parts)


def _contexts(verb: Any, name: str, above: Any) -> Iterator[Any]:
    """Yield the contexts of a command and of all below it."""
    context = type(above)(verb, info_name=name, parent=above)
    yield context
    for below, found in getattr(verb, "commands", {}).items():
        yield from _contexts(found, below, context)


def _options(context: Any) -> list[tuple[str, str]]:
    records = (each.get_help_record(context) for each in context.command.get_params(context))
    return [(f"`{names}`", text) for names, text in filter(None, records)]


def _prose(text: str | None) -> str:
    # A backspace tells the terminal's help to keep a paragraph's lines.
    return docstring(inspect.cleandoc(text or "").replace("\b\n", ""))

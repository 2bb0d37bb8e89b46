"""Every command of the CLI, and the examples in its help."""

from collections.abc import Iterator

from typer.core import TyperCommand

from zlayer_native.cli.command_tree import leaves, load
from zlayer_native.cli.verb_table import VERBS

COMMANDS = {
    " ".join(names): command
    for verb, module, _ in VERBS
    for names, command in leaves(load(module), verb)
    if not command.hidden
}


def examples(command: TyperCommand) -> Iterator[str]:
    _, _, lines = (command.help or "").partition("Examples:\n")
    for line in lines.partition("\n\n")[0].splitlines():
        yield from (part for part in line.strip().split(" | ") if part.startswith("zlayerd "))

"""The commands of `zlayerd` as a tree, each with its help."""

import inspect
import os
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, cast

import typer
from typer.core import TyperCommand, TyperGroup, TyperOption

from zlayer_native.cli.app import App
from zlayer_native.node.config.option_variables import (
    UNKNOWN,
    has_variable,
    option_variable,
    unknown_variable,
)
from zlayer_native.node.config.repeated_options import warn_of_repeats
lazy from zlayer_native.cli.connection_options import with_connection_options

Command = TyperCommand | TyperGroup

_EXAMPLES = re.compile(r"^Examples?:\n", re.MULTILINE)
_SENTENCE_END = re.compile(r"(?<=\.)\s")
#: Marks a paragraph whose lines stay as they are.
KEEP_LINES = "\b\n"


def load(module: str) -> Command:
    """Import the module of a verb, given by its name below `verbs`; return its command."""
    app = App.of_verb(module).build()
    _add_connection_options(app)
    command = cast("Command", typer.main.get_command(app))
    _prepare_help(command)
    return command


def leaves(command: Command, *names: str) -> Iterator[tuple[tuple[str, ...], TyperCommand]]:
    """Yield each runnable command in a tree, with its path of names."""
    if not isinstance(command, TyperGroup):
        yield names, command
        return
    for name, below in _subcommands(command).items():
        yield from leaves(below, *names, name)


def name_variables(command: Command, verb: str) -> None:
    """Give each option an environment variable, such as `ZLAYER_CLI_NODE_DRAIN_DEADLINE`.

    An option that already has a variable keeps it, and options that confirm dangerous actions get
    none. Help and errors mention the variable if it is set.

    Raises:
        typer.BadParameter: a variable that is set belongs to this verb, and to no option.
    """
    known = set()
    for names, leaf in leaves(command, verb):
        for option in leaf.params:
            if not isinstance(option, TyperOption):
                continue
            flag = next(flag for flag in option.opts if flag.startswith("--"))
            if not has_variable(flag):
                continue
            variable = option_variable(names, flag)
            known.add(variable)
            if option.envvar is None:
                option.envvar = variable
                option.show_envvar = variable in os.environ
    if unknown := unknown_variable(verb, known, os.environ):
        raise typer.BadParameter(UNKNOWN, param_hint=unknown)


def check_repeats(command: Command, args: Sequence[str], parent: Any) -> None:
    """Warn of each repeated option that keeps only its last value.

    Args:
        command: a verb.
        args: the words after the verb.
        parent: context above the verb.
    """
    while isinstance(command, TyperGroup):
        if not args or args[0] not in command.commands:
            return
        command, args = _subcommands(command)[args[0]], args[1:]
    context = command.context_class(command, parent=parent, resilient_parsing=True)
    *_, given = command.make_parser(context).parse_args(list(args))
    for option, count in Counter(given).items():
        if isinstance(option, TyperOption) and not (option.multiple or option.is_flag):
            warn_of_repeats(max(option.opts, key=len), count)


def _add_connection_options(app: typer.Typer) -> None:
    """Give the connection options to each command whose function takes `remote`."""
    for command in app.registered_commands:
        if command.callback and "remote" in inspect.signature(command.callback).parameters:
            command.callback = with_connection_options(command.callback)
    for group in app.registered_groups:
        if group.typer_instance is not None:
            _add_connection_options(group.typer_instance)


def _prepare_help(command: Command) -> None:
    """Keep examples from being rewrapped, and use the first sentence as the short help."""
    if command.help:
        command.help = _EXAMPLES.sub(f"{KEEP_LINES}Examples:\n", command.help)
        first, *_ = command.help.split("\n\n")
        command.short_help = _SENTENCE_END.split(" ".join(first.split()))[0]
    if isinstance(command, TyperGroup):
        for below in _subcommands(command).values():
            _prepare_help(below)


def _subcommands(group: TyperGroup) -> dict[str, Command]:
    return cast("dict[str, Command]", group.commands)

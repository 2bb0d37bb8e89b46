"""Reads options as Slurm's `sbatch` does: from directives, variables and the command line."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from zlayer_native.errors import ConfigError
from zlayer_native.slurm.launcher.command_line import quoted, take_option
from zlayer_native.slurm.launcher.options import OF_COMMAND, Option, OptionName
from zlayer_native.slurm.launcher.plan import Refusal

__all__ = ["CommandLine", "Given", "merged", "of_variables", "only_one", "quoted", "read_words"]

#: Groups of alternatives: setting one in a later source removes the others.
_ALTERNATIVES: tuple[set[OptionName], ...] = (
    {"mem", "mem-per-cpu", "mem-per-gpu"},
    {"cpus-per-task", "cpus-per-gpu"},
    {"gres", "gpus", "gpus-per-node", "gpus-per-task"},
    {"ntasks-per-node", "tasks-per-node"},
    {"nice", "priority"},
    {"exclusive", "oversubscribe"},
)
#: Options that undo each other, even within one source.
_OPPOSITES: dict[OptionName, OptionName] = {"requeue": "no-requeue", "no-requeue": "requeue"}


class Given(NamedTuple):
    """An option with its value and its origin: a script's line, a variable, or empty."""

    option: Option
    value: str
    place: str

    def about(self, text: str) -> str:
        """Return a message that begins with the option's origin and name, followed by `text`."""
        return _prefix_place(self.place, f"--{self.option.name}{text}")

    def error(self, reason: str) -> ConfigError:
        """Return the error for a value that can't be used."""
        return ConfigError(self.about(f": {reason}"))


class CommandLine(NamedTuple):
    """The words after `sbatch`.

    Attributes:
        given: Slurm's options.
        own: the options that are not Slurm's, with their values.
        rest: the script and its arguments.
    """

    given: list[Given]
    own: list[str]
    rest: list[str]


def _prefix_place(place: str, text: str) -> str:
    return f"{place}: {text}" if place else text


def read_words(
    words: Sequence[str], place: str = "", own: Collection[str] = (), command: str = "sbatch"
) -> CommandLine:
    """Parse options up to the first argument. A long option may be abbreviated if unambiguous.

    Args:
        words: of a command line or a directive.
        place: where they are from.
        own: further long options, each of which takes a value.
        command: whose options they are.

    Raises:
        ConfigError: an option is unknown, or its value is missing.
    """
    command_line = CommandLine([], [], [*words])
    rest = command_line.rest
    while rest and rest[0].startswith("-") and rest[0] != "-":
        if rest[0] == "--":
            del rest[0]
            break
        if rest[0] in ("-h", "--help") and own:
            command_line.own.append(rest.pop(0))
            break
        flag, mark, _ = rest[0].partition("=")
        if flag in own:
            word = rest.pop(0)
            command_line.own.extend([word] if mark or not rest else [word, rest.pop(0)])
            continue
        try:
            command_line.given.append(Given(*take_option(command, rest), place))
        except Refusal as refusal:
            raise ConfigError(_prefix_place(place, str(refusal))) from None
    return command_line


def of_variables(environment: Mapping[str, str], command: str = "sbatch") -> list[Given]:
    """Return the options that variables such as `SBATCH_PARTITION` set."""
    options = []
    for option in OF_COMMAND[command].values():
        if not option.variable or (value := environment.get(option.variable)) is None:
            continue
        if option.value != "required" and re.fullmatch("|yes|0*[1-9][0-9]*", value.lower()):
            options.append(Given(option, "", option.variable))
        elif (option.value == "required" and value) or (
            option.value == "optional" and value.lower() not in ("0", "no")
        ):
            options.append(Given(option, value, option.variable))
    return options


def merged(*sources: Iterable[Given]) -> dict[OptionName, Given]:
    """Return the options by name. If an option is given twice, the later value wins."""
    by_name: dict[OptionName, Given] = {}
    for source in sources:
        new: dict[OptionName, Given] = {}
        for item in source:
            if opposite := _OPPOSITES.get(item.option.name):
                by_name.pop(opposite, None)
                new.pop(opposite, None)
            new[item.option.name] = item
        replaced = {name for names in _ALTERNATIVES if names & new.keys() for name in names}
        by_name = {name: value for name, value in by_name.items() if name not in replaced} | new
    return by_name


def only_one(given: Mapping[OptionName, Given], *names: OptionName) -> Given | None:
    """Return the one of these options that is given; raises `ConfigError` if several are."""
    present = [given[name] for name in names if name in given]
    if len(present) > 1:
        raise present[1].error(f"can't be combined with --{present[0].option.name}")
    return present[0] if present else None

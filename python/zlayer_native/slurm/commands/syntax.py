"""The options of a command: how they are declared, read, and listed by `--help`."""

import getopt
import textwrap
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from zlayer_native.errors import ConfigError
from zlayer_native.slurm.arguments import quoted

_HELP_COLUMNS = 79
#: Options that every command has.
_COMMON = {
    "-M --clusters=NAMES": "only `all` or `zlayer`; ZLAYER_CONTEXT chooses the cluster",
    "-V --version": "print the version",
    "--help --usage": "print this text",
}
#: The cluster's name in Slurm's sense.
CLUSTER = "zlayer"


class CommandLine:
    """The options that were given, each by its first long name, and the other words."""

    def __init__(self, values: Mapping[str, list[str]], words: list[str]) -> None:
        self._values, self.words = values, words

    def __contains__(self, name: str) -> bool:
        return name in self._values

    def text(self, name: str, default: str = "") -> str:
        """Return an option's last value."""
        return self._values.get(name, [default])[-1]

    def items(self, name: str) -> list[str]:
        """Return the comma-separated items of an option, which may be repeated.

        Raises:
            ConfigError: it has none. An unset shell variable must not select every job.
        """
        items = [item for value in self._values.get(name, ()) for item in split_list(value)]
        if name in self and not items:
            raise ConfigError(f"--{name}: its value is empty")
        return items


def split_list(text: str) -> list[str]:
    """Split at the commas that are not in brackets, as in `41_[1,3],42`."""
    items: list[list[str]] = []
    depth = 0
    for part in text.split(","):
        if depth <= 0:
            items.append([])
        items[-1].append(part)
        depth += part.count("[") - part.count("]")
    return [",".join(parts) for parts in items if any(parts)]


class Syntax(NamedTuple):
    """The options and help text of a command.

    Attributes:
        usage: its name, followed by its arguments if it takes any.
        summary: what it does.
        options: the help of each form, such as `-u --user --users=NAMES $SQUEUE_USERS`.
        details: further paragraphs of its help.
    """

    usage: str
    summary: str
    options: Mapping[str, str]
    details: Sequence[str] = ()

    def read(self, words: Sequence[str], variables: Mapping[str, str]) -> CommandLine:
        """Read a command line; raise `ConfigError` with the name of what is not supported."""
        names: dict[str, str] = {}
        defaults: dict[str, list[str]] = {}
        letters = ""
        long_names = list[str]()
        for form in (*self.options, *_COMMON):
            declared, _, variable = form.partition(" $")
            spellings, equals, _ = declared.partition("=")
            flags = spellings.split()
            name = next(flag[2:] for flag in flags if flag.startswith("--"))
            names |= dict.fromkeys(flags, name)
            letters += "".join(flag[1] + ":" * len(equals) for flag in flags if len(flag) == 2)
            long_names += [flag[2:] + equals for flag in flags if len(flag) > 2]
            if variables.get(variable):
                defaults[name] = [variables[variable]]
        command, _, arguments = self.usage.partition(" ")
        advice = f"`{command} --help` lists the supported options"
        try:
            given, others = getopt.gnu_getopt([*words], letters, long_names)
        except getopt.GetoptError as error:
            reason = error.msg.replace("not recognized", "is not supported")
            raise ConfigError(f"{reason}; {advice}") from None
        if others and not arguments:
            raise ConfigError(f"unexpected argument {quoted(others[0])}; {advice}")
        values: dict[str, list[str]] = {}
        for flag, value in given:
            values.setdefault(names[flag], []).append(value)
        line = CommandLine(defaults | values, others)
        if unknown := {*line.items("clusters")} - {"all", CLUSTER}:
            reason = f"expected all or {CLUSTER}, got {quoted(min(unknown))}"
            raise ConfigError(f"--clusters: {reason}; ZLAYER_CONTEXT chooses another cluster")
        return line

    def help(self) -> list[str]:
        """Return the lines of `--help`."""
        command, _, arguments = self.usage.partition(" ")
        lines = [f"Usage: {command} [OPTIONS] {arguments}".rstrip(), "", self.summary, ""]
        for form, text in {**self.options, **_COMMON}.items():
            flags, _, variable = form.partition(" $")
            default = f" (default: ${variable})" if variable else ""
            lines += [f"  {flags.replace(' ', ', ')}", f"      {text}{default}"]
        for paragraph in self.details:
            lines += ["", *textwrap.wrap(paragraph, _HELP_COLUMNS)]
        return lines

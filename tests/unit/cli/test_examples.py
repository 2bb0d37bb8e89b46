"""Every command has valid examples and the same `--output` option."""

import re
import shlex
from pathlib import Path

import pytest
from typer.core import TyperOption

from tests.unit.cli.all_commands import COMMANDS, examples
from zlayer_native.cli.verb_table import overview

#: Pipes and redirections, which are the shell's.
_SHELL = re.compile(r" [|<>] .*")


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_has_examples_that_it_takes(name: str) -> None:
    found = list(examples(COMMANDS[name]))
    assert found, f"the docstring of `zlayerd {name}` has no section `Examples:`"
    for example in found:
        words = shlex.split(_SHELL.sub("", example))[1:]
        own = len(name.split())
        assert " ".join(words[:own]) == name
        # Reads the arguments as the command does, and runs nothing.
        COMMANDS[name].make_context(name, words[own:])


def test_the_commands_for_users_of_other_tools_exist_with_their_options() -> None:
    page = (Path(__file__).parents[3] / "docs/reference/coming-from.md").read_text()
    lines = re.findall(r"`zlayerd ([^`]+)`", page)
    assert len(lines) > 20
    check_usage(lines)


def test_the_examples_of_the_first_help_are_right_usage() -> None:
    lines = re.findall(r"^  zlayerd (.+)", overview(), re.MULTILINE)
    assert lines
    check_usage(lines)


def check_usage(lines: list[str]) -> None:
    for line in lines:
        (name,) = (name for name in COMMANDS if f"{line} ".startswith(f"{name} "))
        program = " -- CMD" if name == "run" and " -- " not in line else ""
        COMMANDS[name].make_context(name, shlex.split(line.removeprefix(name) + program))


#: Daemons and runners of other programs, and texts that have a form of their own.
WITHOUT_OUTPUT = {
    "dev", "server", "worker", "lock", "elect", "run", "completion", "man", "raft recover",
    "service diff", "setup server", "setup worker", "systemd print server", "systemd print worker",
    "sbatch", "exec", "cp", "port-forward", "job get", "ingress print", "volume export",
    "import", "slurm install", "new", "upgrade",
}  # fmt: skip


def test_every_answer_has_the_same_option_for_its_format() -> None:
    options = {
        name: next((each for each in command.params if "--output" in each.opts), None)
        for name, command in COMMANDS.items()
    }
    assert {name for name, option in options.items() if option is None} == WITHOUT_OUTPUT
    shared = {option.help for option in options.values() if isinstance(option, TyperOption)}
    assert len(shared) == 2  # `config show` has TOML besides.

"""Checks a script's calls of `srun` at its submission, so that it does not wait only to fail."""

import contextlib
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from zlayer_native.errors import ConfigError
from zlayer_native.slurm.arguments import Given
from zlayer_native.slurm.launcher import srun_options
from zlayer_native.slurm.launcher.command_line import take_option
from zlayer_native.slurm.launcher.options import Option, OptionName
from zlayer_native.slurm.launcher.plan import Refusal
from zlayer_native.slurm.launcher.shells import shell_of
from zlayer_native.slurm.script import Script
from zlayer_native.slurm.shell_commands import Command, commands_in, is_expanded

#: The options of a job that only serve as the defaults of its steps.
_STEP_DEFAULTS: tuple[OptionName, ...] = ("distribution", "gpu-bind")
#: Arguments with which `srun` only prints something.
_QUERIES = ("--version", "-V", "--help", "-h", "--usage", "--mpi=list", "--mpi list")
_DEFINES_SRUN = re.compile(r"\bsrun *\(\)|\b(function|alias) +srun\b")
_RESETS_PATH = re.compile(r"(?m)^[ \t]*((\.|source) /etc/profile\s|(export )?PATH=[^$`\n]*$)")
#: Maximum number of problems that are reported.
_PROBLEMS_MAX = 20


class _Problem(NamedTuple):
    text: str
    is_certain: bool


def check_steps(
    script: Script, given: Mapping[OptionName, Given], variables: Mapping[str, str]
) -> list[str]:
    """Return warnings about steps that would fail, but that the script may not need.

    Args:
        script: what is submitted.
        given: the job's options.
        variables: those that the script inherits.

    Raises:
        ConfigError: `srun` would refuse a step that the script needs.
    """
    problems = [*_problems(script, given, variables)]
    if errors := [problem.text for problem in problems if problem.is_certain][:_PROBLEMS_MAX]:
        raise ConfigError("\n".join(errors), problems=errors)
    return [problem.text for problem in problems[:_PROBLEMS_MAX]]


def _problems(
    script: Script, given: Mapping[OptionName, Given], variables: Mapping[str, str]
) -> Iterator[_Problem]:
    text = script.text
    shell, _ = shell_of(text)
    calls = []
    if shell and "srun" in text and not _DEFINES_SRUN.search(text):
        calls = [command for command in commands_in(text) if command.words[0] == "srun"]
    for default in (given[name] for name in _STEP_DEFAULTS if name in given):
        try:
            srun_options.check_option(default.option, default.value or None, default.about(""))
        except Refusal as refusal:
            is_used = any(_uses_default(call, default.option) for call in calls)
            is_changed = f"SLURM_{default.option.name.upper().replace('-', '_')}" in text
            yield _Problem(f"{refusal}, so srun would fail", is_used and not is_changed)
    for call in calls:
        try:
            _check_call(call.words[1:])
        except Refusal as refusal:
            yield _Problem(f"{script.place(call.line)}: srun: {refusal}", _is_needed(call))
    if not calls:
        return
    try:
        srun_options.Options(["true"], variables)
    except Refusal as refusal:  # The script may still change the variable.
        yield _Problem(f"{refusal}, so srun would fail", is_certain=False)
    if shell != "bash" and (reset := _RESETS_PATH.search(text)):
        place = script.place(text.count("\n", 0, reset.start()) + 1)
        advice = "keep $PATH in the new value, or use #!/bin/bash"
        yield _Problem(f"{place}: this can remove srun from PATH; {advice}", is_certain=False)


def _is_needed(call: Command) -> bool:
    """Return whether the script always makes this call, and does so to start a step."""
    return not call.is_optional and " ".join(call.words[1:]) not in _QUERIES


def _uses_default(call: Command, option: Option) -> bool:
    """Return whether a needed call is certain to take an option's value from the job."""
    words = call.words[1:]
    with contextlib.suppress(Refusal):
        while words and words[0].startswith("-"):
            if take_option("srun", words)[0] == option:
                return False
    return _is_needed(call) and not any(map(is_expanded, words[:1]))


def _check_call(words: list[str]) -> None:
    """Check the options up to the first one whose name depends on an expansion."""
    if words in (["--version"], ["-V"]):
        return
    while words and words[0].startswith("-") and words[0] != "--":
        flag = words[0].partition("=")[0] if words[0].startswith("--") else words[0][:2]
        if is_expanded(flag):
            return
        option, value = take_option("srun", words)
        if option.name == "pty":
            raise Refusal(srun_options.NO_TERMINAL)
        srun_options.check_option(option, None if is_expanded(value) else value)
    if ":" in words:
        raise Refusal(srun_options.HETEROGENEOUS)

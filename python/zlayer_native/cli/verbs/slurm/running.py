"""Runs one of Slurm's commands, with Slurm's form of errors and its exit code 1."""

import contextlib
import functools
import importlib
import os
import sys
from pathlib import Path

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import SERVICE_CHANGE_SECS, TIMEOUT_SECS, Remote
from zlayer_native.errors import ZLayerError
from zlayer_native.model.text.text import note, plain
from zlayer_native.slurm import launching
from zlayer_native.slurm.commands.context import Context
from zlayer_native.slurm.facts import login_name
from zlayer_native.slurm.version import version_line
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.verbs.inside.terminal import converse
lazy from zlayer_native.cli.verbs.job import sbatch
lazy from zlayer_native.cli.verbs.job.salloc import salloc
lazy from zlayer_native.cli.verbs.job.srun import srun


def run_command(name: str, words: list[str]) -> int:
    """Run a command with its arguments, and return its exit code."""
    try:
        if words[:1] in (["-V"], ["--version"]):
            print(version_line())
        elif (code := launching.run_in_job(name, words)) is not None:
            return code
        elif name == "srun":
            return srun(words, _remote())
        elif name == "salloc":
            return salloc(words, _remote())
        elif name == "sbatch":
            sbatch.main(words, _remote())
        else:
            _run_view(name, words)
    except ZLayerError as error:
        for line in (*str(error).split("\n"), *getattr(error, "__notes__", ())):
            _warn(name, f"error: {line}")
        if hint := getattr(error, "hint", ""):
            _warn(name, f"hint: {hint}")
        return exits.ERROR
    return exits.OK


def _warn(name: str, line: str) -> None:
    print(f"{name}: {plain(line)}", file=sys.stderr)


def _run_view(name: str, words: list[str]) -> None:
    command = importlib.import_module(f"zlayer_native.slurm.commands.{name}")
    line = command.SYNTAX.read(words, os.environ)
    with contextlib.ExitStack() as stack:

        @functools.cache
        def api() -> Api:
            timeout = SERVICE_CHANGE_SECS if name in ("scancel", "scontrol") else TIMEOUT_SECS
            return stack.enter_context(_remote().connect(timeout))

        def execute(target: str, argv: list[str]) -> int:
            return converse(api(), target, "exec", argv, has_input=False, has_terminal=False)

        if "help" in line:
            lines = command.SYNTAX.help()
        elif "version" in line:
            lines = [version_line()]
        else:
            warn = functools.partial(_warn, name)
            lines = command.run(line, Context(api, login_name(), warn, execute))
        sys.stdout.writelines(f"{text}\n" for text in lines)


def _remote() -> Remote:
    paths = (os.environ.get(name) for name in ("ZLAYER_TOKEN_FILE", "ZLAYER_CACERT"))
    token_file, ca = (Path(path) if path else None for path in paths)
    return Remote(os.environ.get("ZLAYER_ADDR") or None, token_file, ca, notify=note)

"""Builds typer's command tree from the table of verbs."""

import os
import sys
from typing import Any

import typer
from typer.core import TyperCommand, TyperGroup
lazy from typer.completion import get_completion_inspect_parameters

from zlayer_native.cli import foreign_commands
from zlayer_native.cli.command_tree import KEEP_LINES, check_repeats, load, name_variables
from zlayer_native.cli.verb_table import HELP_OPTIONS, PROGRAM, SUMMARY, VERBS, exit_codes, overview
from zlayer_native.system.processes import exits

#: Set by shell completion scripts, to request completions instead of running a verb.
COMPLETE_VARIABLE = "_ZLAYERD_COMPLETE"


#: Options of Slurm, and their names in `zlayerd run`.
_RUN_OPTIONS_ELSEWHERE = {
    "--array": "--count",
    "--gres": "--gpu",
    "--cpus-per-task": "--cpu",
    "--dependency": "--needs",
    "--job-name": "--name",
    "--nodelist": "--node",
    "--pty": "-it",
}


class _Verbs(TyperGroup):
    def get_help(self, ctx: Any) -> str:
        return overview()

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        if not ctx.resilient_parsing and (hint := foreign_commands.verb_hint(args[0], args[1:])):
            ctx.fail(hint)
        return super().resolve_command(ctx, args)


class _Verb(TyperCommand):
    """Verb whose module is imported when the verb is used: `--help` stays quick."""

    def __init__(self, name: str, module: str, summary: str) -> None:
        super().__init__(name=name, help=summary, short_help=summary, callback=None)
        self.module = module

    def make_context(
        self, info_name: str | None, args: list[str], parent: Any = None, **extra: Any
    ) -> Any:
        command = load(self.module)
        command.name = self.name
        name_variables(command, str(self.name))
        if not extra.get("resilient_parsing"):  # Not during shell completion.
            check_repeats(command, args, parent)
            if isinstance(command, TyperGroup) and args and args[0] not in command.commands:
                hint = foreign_commands.command_hint(
                    str(self.name), args[0], args[1:], command.commands
                )
                if hint:
                    command.context_class(command, info_name=info_name, parent=parent).fail(hint)
        try:
            return command.make_context(info_name, args, parent=parent, **extra)
        except Exception as error:  # Its class is click's or typer's, depending on the version.
            equivalent = _RUN_OPTIONS_ELSEWHERE.get(getattr(error, "option_name", ""))
            if equivalent and self.name == "run":
                vars(error)["possibilities"] = [equivalent]
            raise


def command() -> TyperGroup:
    """Build the command line; the verbs' modules are not imported."""
    return _Verbs(
        name=PROGRAM,
        help=SUMMARY,
        commands={name: _Verb(name, module, summary) for name, module, summary in VERBS},
        # This also sets the help options of the verbs: a context inherits them from its parent.
        context_settings={"help_option_names": list(HELP_OPTIONS)},
        rich_markup_mode=None,
        no_args_is_help=True,
        epilog=KEEP_LINES + exit_codes(),
    )


def register_shells() -> None:
    """Register typer's completion classes, as its own apps do when they are built."""
    get_completion_inspect_parameters()


def run_verb() -> Any:
    """Run the verb in `sys.argv`, or shell completion; return the exit code."""
    if COMPLETE_VARIABLE in os.environ:
        register_shells()
    # On Windows, typer would expand the `*`, `~` and `$NAME` of a command for the cluster.
    return command().main(prog_name=PROGRAM, windows_expand_args=False)


def report(error: Exception) -> Any:
    """Report the error of a verb that ran without typer; return the exit code, or re-raise."""
    if isinstance(error, typer.Exit):
        return error.exit_code
    if isinstance(error, EOFError | typer.Abort):
        print("\nAborted!", file=sys.stderr)
        return exits.ERROR
    if not isinstance(error, typer.BadParameter):
        raise error
    # The message of a usage error begins with the command's usage, which needs a context.
    result: Any = command()
    context = result.context_class(result, info_name=PROGRAM, **result.context_settings)
    for word in sys.argv[1:]:
        if not isinstance(result, TyperGroup):
            break
        below = result.commands[word]
        result = load(below.module) if isinstance(below, _Verb) else below
        context = result.context_class(result, info_name=word, parent=context)
    error.ctx, error.cmd = context, result
    error.show()
    return error.exit_code

"""Table of verbs, and the command line that typer makes of it."""

from __future__ import annotations

import os
from typing import Any

from typer.core import TyperCommand, TyperGroup

from zlayer_native.cli import exits
from zlayer_native.cli.command_tree import KEEP_LINES, check_repeats, load, name_variables

PROGRAM = "zlayerd"
SUMMARY = "Cluster membership: who belongs, who is alive, and nobody declared dead that lives."
#: Set by completion scripts that ask for words instead of running a verb.
COMPLETE_VARIABLE = "_ZLAYERD_COMPLETE"

#: Verb, the module below this package that has it as `app`, and its line in `zlayerd --help`.
VERBS = (
    ("dev", "dev", "A server and three workers on this machine, and a live table of them."),
    ("server", "server", "Run a server."),
    ("worker", "worker_command", "Run a worker: enrol once, then stay a member."),
    ("init", "init", "Make a cluster's id, CA and keys without starting a server."),
    ("token", "token", "Make, list, inspect and revoke the tokens that let machines in."),
    ("api-token", "api_token", "Make, list, rotate and revoke the secrets of the HTTP API."),
    ("ca", "ca", "Show and replace the CA that signs all certificates."),
    ("cert", "cert", "List all certificates: which end when, and who renews them."),
    ("context", "context", "Name clusters, and choose the one that commands ask."),
    ("node", "node", "List, inspect, drain and remove nodes."),
    ("client", "client_identities", "List and remove clients: programs that are no nodes."),
    ("service", "service", "Declare services, and look after their replicas."),
    ("kv", "kv", "Read, write and watch keys and values."),
    ("lock", "lock", "Run a command while holding a lock."),
    ("elect", "elect", "Run a command on the one machine that is elected."),
    ("raft", "raft", "The servers: list, add, remove, hand over, back up."),
    ("status", "status", "The cluster at a glance."),
    ("clock", "clock", "The servers' clocks: which are wrong, and what to do."),
    ("events", "events", "What happened: joined, suspect, unreachable, recovered, left."),
    ("log-level", "log_level", "Change what a running server logs."),
    ("systemd", "systemd", "Print unit files for systemd."),
    (
        "config",
        "config",
        "Validate a configuration, show where its values come from, list its keys.",
    ),
    ("debug", "debug", "Collect what somebody else needs to find a fault."),
    ("bench", "bench", "Measure this machine: heartbeats of workers, commits of servers."),
    ("version", "version", "Versions of zlayer-native and what it runs on."),
    ("completion", "completion", "Print a shell's completion script."),
    ("man", "man", "Print a manual page, or write all of them."),
)


class _Verb(TyperCommand):
    """Verb whose module is imported when the verb is used: `--help` stays quick."""

    def __init__(self, name: str, module: str, summary: str) -> None:
        super().__init__(name=name, help=summary, short_help=summary, callback=None)
        self._module = module

    def make_context(
        self, info_name: str | None, args: list[str], parent: Any = None, **extra: Any
    ) -> Any:
        command = load(self._module)
        command.name = self.name
        name_variables(command, str(self.name))
        if not extra.get("resilient_parsing"):  # Not while a shell asks for words.
            check_repeats(command, args, parent)
        return command.make_context(info_name, args, parent=parent, **extra)


def command() -> TyperGroup:
    """Build the command line; the verbs' modules are not imported."""
    return TyperGroup(
        name=PROGRAM,
        help=SUMMARY,
        commands={name: _Verb(name, module, summary) for name, module, summary in VERBS},
        # Those of the verbs, too: a context takes them from the one above it.
        context_settings={"help_option_names": ["-h", "--help"]},
        rich_markup_mode=None,
        no_args_is_help=True,
        epilog=f"{KEEP_LINES}Exit codes:\n"
        + "\n".join(f"{code:>5}  {meaning}" for code, meaning in exits.MEANINGS.items()),
    )


def register_shells() -> None:
    """Register typer's completion classes, as its own apps do when they are built."""
    from typer.completion import get_completion_inspect_parameters

    get_completion_inspect_parameters()


def run_verb() -> Any:
    """Run the verb of `sys.argv`, or answer a shell that asks for words; return the exit code."""
    if COMPLETE_VARIABLE in os.environ:
        register_shells()
    return command().main(prog_name=PROGRAM)

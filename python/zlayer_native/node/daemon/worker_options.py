"""Options of `zlayerd worker`, parsed with argparse because worker machines lack typer."""

import argparse
import os
from collections.abc import Sequence
from dataclasses import dataclass

from zlayer_native.node.config.option_variables import UNKNOWN, option_variable, unknown_variable
from zlayer_native.node.config.repeated_options import warn_of_repeats

SUMMARY = "Run a worker. The first start enrols with a token; later starts use the saved identity."
DETAILS = """\
On SIGTERM or Ctrl-C, the worker lets the cluster move its replicas, then leaves.
SIGUSR2 stops only this process, and the next one takes over the running replicas.
SIGHUP reloads the log level. Unreachable servers are retried indefinitely.

Any configuration key can be set with --set or an environment variable; for example,
ZLAYER_NAME is equivalent to --name, and ZLAYER_CLUSTER__SERVERS to --server.
`zlayerd config reference` lists the keys.
"""
EXAMPLE = "zlayerd worker --server 10.0.0.1:3670 --token-file join.token"

_VERB = "worker"
_CONFIG_VARIABLE = "ZLAYER_CONFIG"


@dataclass(frozen=True)
class Option:
    """A command-line option. If `is_repeated`, its value is a list.

    Its environment variable is derived from its flag, unless `variable` is set.
    """

    flags: tuple[str, ...]
    name: str
    metavar: str
    help: str
    is_repeated: bool = False
    variable: str | None = None


OPTIONS = (
    Option(
        ("--config", "-c"),
        "config",
        "FILE",
        f"Configuration file (YAML, TOML or JSON); defaults to the file in {_CONFIG_VARIABLE}.",
        variable=_CONFIG_VARIABLE,
    ),
    Option(
        ("--server",),
        "servers",
        "HOST:PORT",
        "Address of a server's worker port; repeatable.",
        is_repeated=True,
    ),
    Option(
        ("--token-file",),
        "token_file",
        "FILE",
        "File with the join token, - for standard input; for the first start, or a long absence.",
    ),
    Option(
        ("--label",),
        "labels",
        "KEY=VALUE",
        "Node label, used to place replicas; repeatable. The token must allow its key, as one from"
        " `zlayerd token create --allow-label gpu` allows gpu=a100.",
        is_repeated=True,
    ),
    Option(("--name",), "name", "NAME", "Name of this worker."),
    Option(
        ("--advertise",),
        "advertise",
        "IP",
        "Address at which others reach this worker's replicas; defaults to its own address on"
        " the way to the servers.",
    ),
    Option(
        ("--data-dir",),
        "data_dir",
        "DIR",
        "Directory for the worker's state; by default /var/lib/zlayerd for root, and otherwise"
        " ~/.local/share/zlayerd.",
    ),
    Option(
        ("--set",),
        "settings",
        "KEY=VALUE",
        "Set any configuration key; repeatable.",
        is_repeated=True,
    ),
    Option(
        ("--log-level",),
        "log_level",
        "LEVEL",
        "Log level: debug, info, warning or error, optionally with levels per module, such as"
        " info,zlayer_raft=debug.",
    ),
)


def parse_options(arguments: Sequence[str]) -> argparse.Namespace:
    """Parse the words after `zlayerd worker`; an option that was not given is None.

    An option that is not given is read from its environment variable, unless that is empty. Wrong
    usage exits with a message and code 2; `--help` exits with the help text.
    """
    parser = argparse.ArgumentParser(
        prog="zlayerd worker",
        usage="zlayerd worker [OPTIONS]",
        description=f"{SUMMARY}\n\n{DETAILS}\nExample:\n  {EXAMPLE}\n",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    variables = {option: _variable(option) for option in OPTIONS}
    for option, variable in variables.items():
        shows_variable = option.variable is None and variable in os.environ
        parser.add_argument(
            *option.flags,
            dest=option.name,
            action="append",
            metavar=option.metavar,
            help=f"{option.help} [env var: {variable}]" if shows_variable else option.help,
        )
    parsed = parser.parse_args(arguments)
    if unknown := unknown_variable(_VERB, variables.values(), os.environ):
        parser.error(f"{unknown}: {UNKNOWN}")
    for option, variable in variables.items():
        given = getattr(parsed, option.name)
        value = os.environ.get(variable)
        if given and not option.is_repeated:
            warn_of_repeats(option.flags[0], len(given))
            setattr(parsed, option.name, given[-1])
        elif value and not given:
            setattr(parsed, option.name, value.split() if option.is_repeated else value)
    return parsed


def _variable(option: Option) -> str:
    return option.variable or option_variable((_VERB,), option.flags[0])

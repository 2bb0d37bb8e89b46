"""The dependencies that the CLI passes to each Slurm command."""

from collections.abc import Callable
from typing import NamedTuple

from zlayer_native.client.http.client import Api


class Context(NamedTuple):
    """The API client, the user and the callbacks of one command.

    Attributes:
        api: returns the client of the cluster, which is made on first use.
        user: the caller's login name.
        warn: prints a line to standard error.
        execute: runs a command beside a task such as `41.0`, and returns its exit code.
    """

    api: Callable[[], Api]
    user: str
    warn: Callable[[str], None]
    execute: Callable[[str, list[str]], int]

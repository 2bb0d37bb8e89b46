"""The options that select a server and the credentials for it.

A command's function takes `remote: Remote`. Its command line gets these options in that place.
"""

import functools
import inspect
import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Any, TypedDict, cast

import typer

from zlayer_native.cli import projects
from zlayer_native.cli.options import seconds
from zlayer_native.client.http import context_file
from zlayer_native.client.http.connection import SERVICE_CHANGE_SECS, TIMEOUT_SECS, Remote
from zlayer_native.client.http.context_file import LOCAL_ADDR
from zlayer_native.model.text import suggested, text

#: Minimum `--timeout` in seconds. Responses over a network take at least this long.
_TIMEOUT_MIN = 0.1
#: The verbs about nodes, servers and backups. They concern all projects, whichever one is chosen.
_OF_CLUSTER = tuple(f"zlayer_native.cli.verbs.{verb}." for verb in ("node", "raft", "upgrade"))

_Addr = Annotated[
    str | None,
    typer.Option(
        "--addr",
        envvar="ZLAYER_ADDR",
        metavar="URL",
        help="HTTP API address of a server, or several separated by commas. The next address is"
        " tried if a server is unreachable or cannot reach a leader.",
        show_default=f"the context's, or {LOCAL_ADDR}",
    ),
]
_TokenFile = Annotated[
    Path | None,
    typer.Option(
        "--token-file",
        envvar="ZLAYER_TOKEN_FILE",
        metavar="FILE",
        help="File with the API secret. Defaults to the secret in ZLAYER_TOKEN, then to the"
        " admin.token of this machine's own server, then to that of your running `zlayerd dev`.",
    ),
]
_Ca = Annotated[
    Path | None,
    typer.Option(
        "--ca",
        envvar="ZLAYER_CACERT",
        metavar="FILE",
        help="Trust only this CA certificate (PEM) for HTTPS.",
    ),
]


def _timeout(value: str | float) -> float:
    """Read `2.5`, which is seconds, or a duration such as `2m`."""
    try:
        number = float(value)
    except ValueError:
        number = seconds(str(value), "--timeout")
    if not _TIMEOUT_MIN <= number < math.inf:
        raise typer.BadParameter(
            f"{value} is not a valid timeout: expected at least {_TIMEOUT_MIN} seconds"
        )
    return number


_Timeout = Annotated[
    float,
    typer.Option(
        "--timeout",
        envvar="ZLAYER_TIMEOUT",
        metavar="DURATION",
        parser=_timeout,
        help="Maximum time to wait for a response, in seconds or as a duration such as 2m.",
    ),
]
_Context = Annotated[
    str | None,
    typer.Option(
        "--context",
        metavar="NAME",
        autocompletion=context_file.names,
        help="Cluster to connect to, by its name in `zlayerd context`. Defaults to ZLAYER_CONTEXT,"
        " then to the current context.",
    ),
]
_Project = Annotated[
    str | None,
    typer.Option(
        "--project",
        metavar="NAME",
        help="Project to act in. Defaults to ZLAYERD_PROJECT, then to that of the context, then to"
        " that of the token. A name may also be given as PROJECT/NAME.",
    ),
]


@dataclass(frozen=True)
class DefaultTimeout:
    """Overrides the default `--timeout`: `remote: Annotated[Remote, DefaultTimeout(60)]`."""

    seconds: float


#: The type of the parameter `remote` in commands that change a service. It has its own default
#: timeout.
ChangingRemote = Annotated[Remote, DefaultTimeout(SERVICE_CHANGE_SECS)]


class _Params(TypedDict, total=False):
    """The connection options among a command's parameters."""

    addr: str | None
    token_file: str | None
    ca: str | None
    context_name: str | None
    project: str | None


def remote_of(command: typer.Context, timeout: float) -> Remote:
    """Read the options of a command that runs, or that a shell is completing."""
    params = cast("_Params", command.params)
    files = params.get("token_file"), params.get("ca")
    token_file, ca = (None if file is None else Path(file) for file in files)
    sources = {name: command.get_parameter_source(name) for name in params}
    typed = frozenset(name for name, by in sources.items() if by and by.name == "COMMANDLINE")
    return Remote(
        params.get("addr"),
        token_file,
        ca,
        timeout,
        params.get("context_name"),
        typed,
        project=params.get("project"),
    )


def with_connection_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Replace a function's parameter `remote` with the connection options, after all others.

    A function that has a `timeout` of its own keeps it, and its requests get the default timeout.
    One that needs the `typer.Context` must name that parameter `context`.
    """
    own_parameters = dict(inspect.signature(function, eval_str=True).parameters)
    (default,) = getattr(
        own_parameters.pop("remote").annotation, "__metadata__", [DefaultTimeout(TIMEOUT_SECS)]
    )
    shared = {
        "addr": (_Addr, None),
        "token_file": (_TokenFile, None),
        "ca": (_Ca, None),
        "timeout": (_Timeout, default.seconds),
        "context_name": (_Context, None),
        "project": (_Project, None),
        "context": (typer.Context, None),
    }
    parameters = [*own_parameters.values()] + [
        inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, annotation=kind, default=value)
        for name, (kind, value) in shared.items()
        if name not in own_parameters
    ]

    names = [
        name for name, item in own_parameters.items() if projects.is_in_project(item.annotation)
    ]
    is_of_cluster = function.__module__.startswith(_OF_CLUSTER)

    @functools.wraps(function)
    def command(**given: Any) -> Any:
        timeout = default.seconds if "timeout" in own_parameters else given["timeout"]
        remote = remote_of(given["context"], timeout)
        remote, local = projects.split_names(remote, {name: given[name] for name in names})
        # Cached, so that a command that connects repeatedly prints the message once.
        remote = replace(remote, ignores_project=is_of_cluster, notify=functools.cache(text.note))
        given |= local
        suggested.begin(remote.typed_options(), remote.project, remote.is_default_implied)
        return function(remote=remote, **{name: given[name] for name in own_parameters})

    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    command.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return command

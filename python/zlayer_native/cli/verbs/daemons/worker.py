"""Declares `zlayerd worker` to typer, for manual pages and shell completion only.

The command itself runs without typer.
"""

from inspect import Parameter, Signature
from typing import Annotated, Any

import typer

from zlayer_native.cli import options
from zlayer_native.node.daemon.worker_options import DETAILS, EXAMPLE, OPTIONS, SUMMARY, Option


def _worker(**_: Any) -> None:
    """Do nothing: `cli.run` starts the worker itself, before typer is loaded."""


def _parameter(option: Option) -> Parameter:
    kind: Any = list[str] if option.is_repeated else str
    described = typer.Option(
        *option.flags,
        metavar=option.metavar,
        help=option.help,
        envvar=option.variable,
        show_envvar=False,  # The option's own help names it.
    )
    annotation = Annotated[kind | None, described]
    return Parameter(option.name, Parameter.KEYWORD_ONLY, default=None, annotation=annotation)


_parameters = [_parameter(option) for option in OPTIONS]
_worker.__doc__ = f"{SUMMARY}\n\n{DETAILS}\nExample:\n    {EXAMPLE}\n"
_worker.__annotations__ = {each.name: each.annotation for each in _parameters}
_worker.__signature__ = Signature(_parameters)  # type: ignore[attr-defined] # As typer reads it.

app = options.new_app()
app.command("worker")(_worker)

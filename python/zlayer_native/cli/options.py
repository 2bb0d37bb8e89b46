"""Options that several verbs share."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli.output import Format

Output = Annotated[
    Format,
    typer.Option(
        "--output",
        "-o",
        envvar="ZLAYER_OUTPUT",
        metavar="FORMAT",
        help="Output format: table, wide (all columns), json, yaml or name (only IDs or names).",
    ),
]
ConfigFile = Annotated[
    Path | None,
    typer.Option(
        "--config",
        "-c",
        envvar="ZLAYER_CONFIG",
        metavar="FILE",
        help="The daemon's configuration file (YAML, TOML or JSON).",
    ),
]
Watch = Annotated[
    bool,
    typer.Option(
        "--watch",
        "-w",
        help="Refresh the output whenever it changes, until Ctrl-C. A terminal is updated in"
        " place.",
    ),
]
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]


def new_app(help_text: str = "", *, group: bool = False) -> typer.Typer:
    """Make the `app` of a verb: a group of sub-verbs, or one command."""
    return typer.Typer(
        help=help_text or None,
        add_completion=False,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        no_args_is_help=group,
    )


def labels(values: Sequence[str] | None, option: str) -> dict[str, str]:
    """Parse repeated `key=value`.

    Raises:
        typer.BadParameter: one is not of that form, or a key is given twice.
    """
    found: dict[str, str] = {}
    for value in values or ():
        key, equals, wanted = value.partition("=")
        if not (key and equals):
            raise typer.BadParameter(f"{value!r} is not key=value", param_hint=option)
        if found.setdefault(key, wanted) != wanted:
            raise typer.BadParameter(f"{key} is given twice", param_hint=option)
    return found


def seconds(value: str, option: str) -> int:
    """Parse a duration such as `90`, `90s` or `1h30m`; return seconds.

    Raises:
        typer.BadParameter: it is none.
    """
    from zlayer_native.config.durations import EXPECTED, parse_duration

    try:
        return parse_duration(value)
    except ValueError as error:
        raise typer.BadParameter(f"{error}: expected {EXPECTED}", param_hint=option) from None

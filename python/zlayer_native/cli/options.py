"""Options that several verbs share."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from zlayer_native.cli.app import App
from zlayer_native.cli.output import Format
lazy from zlayer_native.model.scalars.durations import EXPECTED, parse_duration


def _option_factory(metavar: str) -> Callable[..., Any]:
    """Return a factory for options with this metavar, which takes the help text and the flags."""

    def option(help_text: str, *flags: str, **more: Any) -> Any:
        return typer.Option(*flags, metavar=metavar, help=help_text, **more)

    return option


address = _option_factory("HOST:PORT")
duration = _option_factory("DURATION")
file = _option_factory("FILE")
folder = _option_factory("DIR")
number = _option_factory("N")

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
    file(
        "The daemon's configuration file (YAML, TOML or JSON).",
        "--config",
        "-c",
        envvar="ZLAYER_CONFIG",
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
ClusterId = Annotated[
    str | None, typer.Option(metavar="ID", help="ID of the new cluster; random by default.")
]
DataDir = Annotated[Path | None, folder("Directory for the server's state.")]
RaftAddress = Annotated[
    str | None,
    address("host:port that the other servers connect to; used when no peers are configured."),
]
Settings = Annotated[
    list[str] | None,
    typer.Option("--set", metavar="KEY=VALUE", help="Set any configuration key; repeatable."),
]
FileArguments = Annotated[
    list[str] | None,
    typer.Argument(metavar="[FILE]...", help="The same as --file; by default zlayer.yaml."),
]
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]


#: Makes the `app` of a verb.
new_app = App


def files(arguments: list[str] | None, flagged: list[str] | None) -> list[str]:
    """Return the files that were given with `--file`, followed by those given as arguments.

    Without any, return `zlayer.yaml`.

    Raises:
        typer.BadParameter: there are none, and the current folder has no `zlayer.yaml`.
    """
    if arguments or flagged:
        return [*(flagged or ()), *(arguments or ())]
    if not Path("zlayer.yaml").exists():
        advice = "name a file or a folder; `zlayerd new` writes zlayer.yaml for your project"
        raise typer.BadParameter(f"missing; {advice}", param_hint="FILE")
    return ["zlayer.yaml"]


def labels(values: Sequence[str] | None, option: str) -> dict[str, str]:
    """Parse repeated `key=value`.

    Raises:
        typer.BadParameter: one is not of that form, or a key is given twice.
    """
    parsed: dict[str, str] = {}
    for value in values or ():
        key, equals, wanted = value.partition("=")
        if not (key and equals):
            raise typer.BadParameter(f"{value!r} is not key=value", param_hint=option)
        if parsed.setdefault(key, wanted) != wanted:
            raise typer.BadParameter(f"{key} is given twice", param_hint=option)
    return parsed


AcceptVolume = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME",
        help="Let this volume start empty after a rename, or get the data of another service;"
        " repeatable.",
    ),
]
Pull = Annotated[
    bool, typer.Option("--pull", help="Look up the tags of images, also those with `pull: once`.")
]


def seconds(value: str, option: str) -> int:
    """Parse a duration such as `90`, `90s` or `1h30m`; return seconds.

    Raises:
        typer.BadParameter: the value is not a duration.
    """
    try:
        return parse_duration(value)
    except ValueError as error:
        raise typer.BadParameter(f"{error}: expected {EXPECTED}", param_hint=option) from None

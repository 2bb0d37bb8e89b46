"""`zlayerd config`: validate a configuration, show where its values come from, list its keys."""

from pathlib import Path
from typing import Annotated, Literal

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs.daemons.server import resolve_as_server
from zlayer_native.errors import ConfigError
lazy from zlayer_native.model.reporting.origins import dotted, leaves
lazy from zlayer_native.model.reporting.redaction import shown_path
lazy from zlayer_native.model.reporting.registry import mode_title
lazy from zlayer_native.node.config import render, show_resolved
lazy from zlayer_native.node.config.display.plain import to_data
lazy from zlayer_native.node.config.display.reference import Key
lazy from zlayer_native.node.config.display.reference import reference as all_keys
lazy from zlayer_native.node.daemon.start_checks import check_start

app = options.new_app(
    "Validate a configuration, show the source of each value, or list all keys.", group=True
)


@app.command()
def validate(
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE", help="Configuration file in YAML, TOML or JSON; - for standard input."
        ),
    ],
    files: Annotated[
        bool,
        typer.Option(
            "--files/--no-files",
            help="Also check the files and directories that the configuration names, as this user"
            " on this machine.",
        ),
    ] = True,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Check FILE as a daemon does at startup, with the current ZLAYER_ variables and no flags.

    Files that the configuration names must exist, be readable and have the required permissions.
    Certificates must match their keys, and directories must be usable. Nothing is written.

    All errors are reported together on standard error, each with its location and key, and the exit
    code is then 1. Settings that are valid but will cause problems later produce a warning.

    Example:
        zlayerd config validate /etc/zlayer/server.yaml
    """
    try:
        resolved = resolve_as_server(file)
        if files:
            check_start(resolved)
    except ConfigError as error:
        typer.echo(f"error: {error}", err=True)
        raise typer.Exit(1) from None
    warnings = [str(advice) for advice in resolved.advice()]
    for warning in warnings:
        typer.echo(f"warning: {warning}", err=True)
    name = shown_path(str(file))
    mode = mode_title(resolved.config.cluster)
    report = {"file": name, "mode": mode, "warnings": warnings}
    output.outcome(output_format, report, name, f"{name}: valid, mode {mode}")


@app.command()
def show(
    config: options.ConfigFile = None,
    resolved: Annotated[
        bool,
        typer.Option(
            "--resolved",
            help="Show the source of each value: default, implied, file and line, or variable.",
        ),
    ] = False,
    output_format: Annotated[
        Literal["table", "wide", "json", "yaml", "name", "toml"] | None,
        typer.Option(
            "--output",
            "-o",
            envvar="ZLAYER_OUTPUT",
            metavar="FORMAT",
            help="Output format: table, wide (with sources), json, yaml, name (keys only) or toml."
            " Defaults to yaml, or to table with --resolved.",
        ),
    ] = None,
) -> None:
    """Show the effective configuration: the file, the ZLAYER_ variables and the defaults.

    If no mode is set, the output uses worker-tier, the default of `zlayerd server`.

    The output contains no secrets. A token given in place of a path is rejected and not printed.

    Example:
        zlayerd config show --resolved -c /etc/zlayer/server.yaml
    """
    settings = resolve_as_server(config)
    if output_format == "name":
        output.names(dotted(path) for path, _ in leaves(to_data(settings.config)))
    elif output_format == "wide":
        typer.echo(show_resolved(settings), nl=False)
    elif output_format == "table" or resolved:
        typer.echo(show_resolved(settings, output_format or "table", origins=resolved), nl=False)
    else:
        typer.echo(render(settings.config, output_format or "yaml"), nl=False)


@app.command()
def reference(
    key: Annotated[
        str,
        typer.Argument(
            metavar="KEY",
            autocompletion=suggestions.configuration_keys,
            help="Show only this key, or the keys of this block.",
        ),
    ] = "",
    output_format: options.Output = Format.TABLE,
) -> None:
    """List every configuration key with its type, range, default and the version that added it.

    Examples:
        zlayerd config reference cluster.worker_limits
        zlayerd config reference -o json
    """
    wanted = [item for item in all_keys() if item.key == key or _is_below(item.key, key)]
    if not wanted:
        raise ConfigError(
            f"there is no key {key!r}; `zlayerd config reference -o name` lists all configuration"
            " keys"
        )
    page = {"items": [{**vars(item), "modes": list(item.modes)} for item in wanted]}
    output.show(output_format, page, map(_KEYS.name, wanted), lambda wide: _KEYS.draw(wanted, wide))


def _is_below(key: str, block: str) -> bool:
    return not block or key.startswith((f"{block}.", f"{block}[]"))


def _row(key: Key, wide: bool) -> list[Cell]:
    default = "required" if key.required else _shown(key.default)
    modes = ", ".join(key.modes) or "all"
    row = [key.key, key.kind, default, key.since, modes, key.values]
    return [Cell(value) for value in (*row, *((key.variable, key.text) if wide else ()))]


def _shown(value: object) -> object:
    if isinstance(value, bool):
        return "true" if value else "false"
    return value if value not in ({}, []) else None


_KEYS: Listing[Key] = Listing(
    headers=("KEY", "TYPE", "DEFAULT", "SINCE", "MODES", "RANGE"),
    wide_headers=("VARIABLE", "WHAT IT DOES"),
    row=_row,
    name=lambda key: key.key,
    empty="no keys",
    gives_way=("MODES",),
)

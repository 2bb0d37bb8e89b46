"""`zlayerd explain`: the keys of service and job files."""

from typing import Annotated
lazy import shutil
lazy import textwrap

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format
lazy from zlayer_native.cli.file_keys import FileKey, file_keys, key_types
lazy from zlayer_native.model.jobs.declaration import Job
lazy from zlayer_native.model.reporting.problems import nearest, shown
lazy from zlayer_native.model.services.declaration import Service

app = options.new_app()

_WIDTH_MAX = 100
_INDENT = "    "


@app.command()
def explain(
    key: Annotated[
        str,
        typer.Argument(
            metavar="KEY", help="`service`, `job`, or one of their keys, such as service.health."
        ),
    ] = "service",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Describe the keys of a service or job file, with their types and defaults.

    A key such as `health.every` is written in a file as `health: {every: 5s}`. For the keys of a
    daemon's configuration, see `zlayerd config reference`.

    Examples:
        zlayerd explain service
        zlayerd explain service.health
        zlayerd explain job.retries
    """
    known = {item.key: item for item in (*file_keys(Service, "service."), *file_keys(Job, "job."))}
    path = _full_key_path(key, ["service", "job", *known])
    items = [item for name, item in known.items() if f"{name}.".startswith(f"{path}.")]
    types = key_types(Job, "job.") if path.startswith("job") else key_types(Service, "service.")
    document = {"items": [{**item._asdict(), "type": types[item.key]} for item in items]}
    names = [item.key for item in items]
    output.show(output_format, document, names, lambda wide: _draw(path, items, types, wide))


def _full_key_path(key: str, paths: list[str]) -> str:
    """Return the full path of a key, which may lack `service.` or `job.`."""
    for path in (key, f"service.{key}", f"job.{key}"):
        if path in paths:
            return path
    kind = "job" if key.startswith("job.") else "service"
    name = key.removeprefix(f"{kind}.")
    by_name = {path.partition(".")[2] or path: path for path in reversed(paths)}
    by_name |= {path.partition(".")[2]: path for path in paths if path.startswith(f"{kind}.")}
    ending = next((path for path in by_name.values() if path.endswith(f".{name}")), None)
    closest = by_name.get(name) or ending or by_name.get(nearest(name, by_name) or "")
    advice = (
        f"did you mean `zlayerd explain {closest}`?"
        if closest
        else f"`zlayerd explain {kind}` lists the keys"
    )
    raise typer.BadParameter(f"there is no key {shown(key)}; {advice}")


def _draw(path: str, items: list[FileKey], types: dict[str, str], wide: bool) -> None:
    """Print each key with its meaning. Of a whole file, print only the top level unless `wide`."""
    width = min(shutil.get_terminal_size().columns, _WIDTH_MAX)
    is_overview = "." not in path and not wide
    for item in items:
        if is_overview and item.key.count(".") > 1:
            continue
        name = item.key.partition(".")[2]
        default = [Cell(f"(default: {item.default})")] if item.default else []
        heading = [Cell(name, "bold"), *default]
        output.fixed(heading, [0] * len(heading))
        inner = [key for block, key in map(_split, items) if block == item.key]
        lists_inner = inner and (is_overview or not item.meaning)
        keys = f"keys: {', '.join(inner)}" if lists_inner else ""
        for paragraph in (item.meaning, f"type: {types[item.key]}", keys):
            for line in textwrap.wrap(paragraph, max(width - len(_INDENT), 20)):
                output.plain_line(_INDENT + line)
    if is_overview:
        other = "job" if path == "service" else "service"
        output.note(f"`zlayerd explain {path}.resources` describes the keys of one block")
        output.note(f"`zlayerd explain {other}` describes a {other} file")


def _split(item: FileKey) -> tuple[str, str]:
    block, _, key = item.key.rpartition(".")
    return block, key

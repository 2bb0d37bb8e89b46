"""`zlayerd kv`: keys and values of the cluster."""

from __future__ import annotations

import base64
import contextlib
import os
import sys
from errno import EFBIG
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs.values.value_changes import follow_values
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.compat import OlderServer
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError
from zlayer_native.system.files.limited_input import read_limited

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import NewValue, ValueDocument

app = options.new_app("Read, write and watch keys and values.", group=True)

_Key = Annotated[
    str,
    typer.Argument(
        metavar="KEY",
        autocompletion=suggestions.keys,
        help="The key: 1 to 256 bytes of printable ASCII.",
    ),
]
_IfRevision = Annotated[
    int | None,
    options.number(
        "Make the change only if the key has this revision; 0 means that the key must not exist.",
        "--if-revision",
        min=0,
    ),
]


@app.command()
def get(remote: Remote, key: _Key, output_format: options.Output = Format.TABLE) -> None:
    """Print a value exactly as stored, without adding a newline.

    Exits with code 4 if the key does not exist.

    Example:
        zlayerd kv get conf/rate
    """
    with remote.connect() as api:
        stored = api.values_show(key)
    output.show(output_format, stored, [key], lambda _: _print_value(stored))


def _print_value(stored: ValueDocument) -> None:
    sys.stdout.buffer.write(base64.b64decode(stored["value"]))
    sys.stdout.flush()


@app.command()
def put(
    remote: Remote,
    key: _Key,
    value: Annotated[
        str | None,
        typer.Argument(
            metavar="VALUE",
            help="The value, at most 64 KiB; read from standard input if - or omitted.",
        ),
    ] = None,
    file: Annotated[
        Path | None,
        options.file("Read the value from this file; - for standard input.", "--file", "-f"),
    ] = None,
    if_revision: _IfRevision = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Write a value from the argument, a file or standard input, and print the new revision.

    Examples:
        zlayerd kv put conf/rate 100
        zlayerd kv put conf/schema --if-revision 0 < schema.json
    """
    if value is not None and file is not None:
        raise typer.BadParameter("expected VALUE or --file, not both")
    content = _read_value(file or Path("-")) if value in (None, "-") else os.fsencode(value or "")
    body: NewValue = {"value": base64.b64encode(content).decode()}
    if if_revision is not None:
        body["if_revision"] = if_revision
    with remote.connect() as api:
        response = api.values_put(key, body)
    output.outcome(output_format, response, key, str(response["revision"]))


def _read_value(file: Path) -> bytes:
    from zlayer_native.model.limits import VALUE_BYTES_MAX

    try:
        return read_limited(file, VALUE_BYTES_MAX)
    except OSError as error:
        source = "standard input" if str(file) == "-" else file
        if error.errno != EFBIG:
            raise typer.BadParameter(f"{source}: {error.strerror}") from None
        hint = "store larger data elsewhere, and its address as the value"
        raise ApiError(f"the value from {source} {error.strerror}", hint=hint) from None


@app.command("del")
def delete(
    remote: Remote,
    key: _Key,
    if_revision: _IfRevision = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Delete a key and print its last revision.

    Exits with code 4 if the key does not exist.

    Example:
        zlayerd kv del conf/rate
    """
    with remote.connect() as api:
        response = api.values_delete(key, if_revision=if_revision)
    if not response["revision"]:
        raise ApiError(f"there is no key {key}", status=404, code="value_not_found")
    output.outcome(output_format, response, key, str(response["revision"]))


@app.command("ls")
def list_command(
    remote: Remote,
    prefix: Annotated[
        str, typer.Argument(metavar="PREFIX", help="List only keys with this prefix.")
    ] = "",
    is_watching: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List keys in sorted order, with their sizes and revisions.

    Example:
        zlayerd kv ls conf/
    """
    with remote.connect() as api:
        draw = partial(_KEYS.show, output_format)
        watching.show(api, is_watching, output_format, lambda: {"items": _list(api, prefix)}, draw)


def _row(item: ValueDocument, _: bool) -> list[Cell]:
    size = len(base64.b64decode(item["value"]))
    return [Cell(item["key"]), Cell(size), Cell(item["revision"])]


_KEYS: Listing[ValueDocument] = Listing(
    headers=("KEY", "BYTES", "REVISION"), row=_row, name=lambda item: item["key"], empty="no keys"
)


def _list(api: Api, prefix: str) -> list[ValueDocument]:
    with contextlib.suppress(OlderServer):
        return [*api.values_snapshot(prefix=prefix)["items"]]
    items: list[ValueDocument] = []
    while True:
        after = items[-1]["key"] if items else ""
        page = api.values_index(prefix=prefix, after=after)["items"]
        if not page:
            return items
        items += page


@app.command()
def watch(
    remote: Remote,
    prefix: Annotated[
        str, typer.Argument(metavar="PREFIX", help="Watch only keys with this prefix.")
    ] = "",
    after: Annotated[
        int, options.number("Print only changes made after this revision.", min=0)
    ] = 0,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Print the current values, then every change, one per line, until Ctrl-C.

    Example:
        zlayerd kv watch conf/ -o json
    """
    with remote.connect() as api:
        for change in follow_values(api, prefix, after):
            value = change["value"]
            content = b"" if value is None else base64.b64decode(value["value"])
            shown = content.decode(errors="backslashreplace")
            kind = "deleted" if value is None else "put"
            message = f"{kind} {change['key']} {change['revision']} {shown}"
            output.item(output_format, change, change["key"], partial(output.plain_line, message))

"""`zlayerd kv`: keys and values of the cluster."""

import base64
import os
import sys
from errno import EFBIG
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs.values.value_changes import follow_values
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError, InvalidTtl
from zlayer_native.model.scalars.keys import common_prefix
from zlayer_native.model.text import text
from zlayer_native.system.files.limited_input import read_limited
lazy from zlayer_native.client.generated.documents import Expiry, Increment, NewValue, ValueDocument
lazy from zlayer_native.model.limits import VALUE_BYTES_MAX
lazy from zlayer_native.model.scalars.arguments import ttl_milliseconds
lazy from zlayer_native.model.scalars.quoting import quoted

app = options.new_app("Read, write and watch keys and values.", group=True)

_Key = Annotated[
    str,
    typer.Argument(
        metavar="KEY",
        autocompletion=suggestions.keys,
        help="The key: 1 to 256 bytes of text.",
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
            help="The value, at most 512 KiB; read from standard input if - or omitted.",
        ),
    ] = None,
    file: Annotated[
        Path | None,
        options.file("Read the value from this file; - for standard input.", "--file", "-f"),
    ] = None,
    ttl: Annotated[
        str | None,
        typer.Option(metavar="DURATION", help="Delete the key after this time, such as 24h."),
    ] = None,
    if_revision: _IfRevision = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Write a value from the argument, a file or standard input, and print the new revision.

    Examples:
        zlayerd kv put conf/rate 100
        zlayerd kv put conf/maintenance on --ttl 30m
        zlayerd kv put conf/schema --if-revision 0 < schema.json
    """
    if value is not None and file is not None:
        raise typer.BadParameter("expected VALUE or --file, not both")
    content = _read_value(file or Path("-")) if value in (None, "-") else os.fsencode(value or "")
    body: NewValue = {"value": base64.b64encode(content).decode()}
    if ttl is not None:
        body["ttl_ms"] = _ttl_ms(ttl)
    if if_revision is not None:
        body["if_revision"] = if_revision
    with remote.connect() as api:
        response = api.values_put(key, body)
    output.outcome(output_format, response, key, str(response["revision"]))


def _read_value(file: Path) -> bytes:
    try:
        return read_limited(file, VALUE_BYTES_MAX)
    except OSError as error:
        source = "standard input" if str(file) == "-" else file
        if error.errno != EFBIG:
            raise typer.BadParameter(f"{source}: {error.strerror}") from None
        hint = "store larger data elsewhere, and its address as the value"
        raise ApiError(f"the value from {source} {error.strerror}", hint=hint) from None


def _ttl_ms(ttl: str) -> int:
    try:
        return ttl_milliseconds(ttl)
    except InvalidTtl:
        expected = "a TTL from 1 ms to 100 years, such as 30s or 24h"
        raise typer.BadParameter(f"expected {expected}; got {quoted(ttl)}") from None


def _not_found(key: str) -> ApiError:
    return ApiError(f"there is no key {key}", status=404, code="value_not_found")


@app.command()
def increment(
    remote: Remote,
    key: _Key,
    by: Annotated[
        int,
        options.number("The amount; may be negative.", min=-(1 << 63), max=(1 << 63) - 1),
    ] = 1,
    ttl: Annotated[
        str | None,
        typer.Option(metavar="DURATION", help="If the key is new, delete it after this time."),
    ] = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Add to a counter, and print its new value. A missing key counts as 0.

    Example:
        zlayerd kv increment hits/ada --by 5 --ttl 1m
    """
    body: Increment = {"by": by}
    if ttl is not None:
        body["ttl_ms"] = _ttl_ms(ttl)
    with remote.connect() as api:
        response = api.values_increment(key, body)
    output.outcome(output_format, response, key, str(response["counter"]))


@app.command()
def expire(
    remote: Remote,
    key: _Key,
    ttl: Annotated[
        str, typer.Argument(metavar="TTL", help="A duration from now, such as 24h, or never.")
    ],
    if_revision: _IfRevision = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Change when a key expires, and print its new revision.

    Exits with code 4 if the key does not exist.

    Example:
        zlayerd kv expire conf/maintenance 1h
    """
    body: Expiry = {} if ttl == "never" else {"ttl_ms": _ttl_ms(ttl)}
    if if_revision is not None:
        body["if_revision"] = if_revision
    with remote.connect() as api:
        response = api.values_expire(key, body)
    if not response["revision"]:
        raise _not_found(key)
    output.outcome(output_format, response, key, str(response["revision"]))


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
        raise _not_found(key)
    output.outcome(output_format, response, key, str(response["revision"]))


@app.command("get-many")
def get_many(
    remote: Remote,
    keys: Annotated[
        list[str],
        typer.Argument(metavar="KEY...", autocompletion=suggestions.keys, help="The keys."),
    ],
    output_format: options.Output = Format.TABLE,
) -> None:
    """Show those of several keys that exist, with their values, all at one revision.

    Example:
        zlayerd kv get-many conf/rate conf/burst
    """
    with remote.connect() as api:
        page = api.values_get_many({"keys": keys}, prefix=common_prefix(keys))
    _VALUES.show(output_format, {"items": page["items"]})


@app.command()
def count(
    remote: Remote,
    prefix: Annotated[
        str, typer.Argument(metavar="PREFIX", help="Count only keys with this prefix.")
    ] = "",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Print the number of keys.

    Example:
        zlayerd kv count session/
    """
    with remote.connect() as api:
        response = api.values_count(prefix=prefix)
    number = str(response["count"])
    output.outcome(output_format, response, number, number)


@app.command("ls")
def list_command(
    remote: Remote,
    prefix: Annotated[
        str, typer.Argument(metavar="PREFIX", help="List only keys with this prefix.")
    ] = "",
    limit: Annotated[
        int | None, options.number("List only the first keys up to this number.", min=0)
    ] = None,
    after: Annotated[str, typer.Option(metavar="KEY", help="List only keys after this one.")] = "",
    is_watching: options.Watch = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List keys in sorted order, with their sizes, revisions and expiry.

    Example:
        zlayerd kv ls conf/
    """
    with remote.connect() as api:
        draw = partial(_KEYS.show, output_format)
        watching.show(
            api,
            is_watching,
            output_format,
            lambda: {"items": _list(api, prefix, after, limit)},
            draw,
        )


def _row(item: ValueDocument, _: bool) -> list[Cell]:
    size = len(base64.b64decode(item["value"]))
    return [Cell(item["key"]), Cell(size), Cell(item["revision"]), _expiry(item)]


def _expiry(item: ValueDocument) -> Cell:
    return Cell(text.until(item.get("expires_ms")))


def _value_row(item: ValueDocument, _: bool) -> list[Cell]:
    shown = base64.b64decode(item["value"]).decode(errors="backslashreplace")
    return [Cell(item["key"]), _expiry(item), Cell(shown)]


_KEYS: Listing[ValueDocument] = Listing(
    headers=("KEY", "BYTES", "REVISION", "EXPIRES"),
    row=_row,
    name=lambda item: item["key"],
    empty="no keys",
)
_VALUES: Listing[ValueDocument] = Listing(
    headers=("KEY", "EXPIRES", "VALUE"),
    row=_value_row,
    name=lambda item: item["key"],
    empty="no keys",
)


def _list(api: Api, prefix: str, after: str, limit: int | None) -> list[ValueDocument]:
    return [*api.values_snapshot(prefix=prefix, after=after or None, limit=limit)["items"]]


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

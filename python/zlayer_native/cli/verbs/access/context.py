"""`zlayerd context`: clusters by name, so that no command needs addresses and secrets."""

import getpass
import os
import re
import sys
from pathlib import Path
from typing import Annotated, NotRequired, TypedDict

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.output.listing import Listing
from zlayer_native.client.http import context_file
from zlayer_native.client.http.connection import CONTEXT_VARIABLE, Remote, checked_project
from zlayer_native.client.http.context_file import LOCAL, Context, Contexts
from zlayer_native.errors import ConfigError
lazy from zlayer_native.client.http.ca_data import decode
lazy from zlayer_native.client.http.client import tls_context
lazy from zlayer_native.client.http.target import checked_secret, parse_addresses, read_secret

app = options.new_app("Save connection settings for clusters, and switch between them.", group=True)

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
_Name = Annotated[
    str,
    typer.Argument(metavar="NAME", autocompletion=context_file.names, help="Name of a context."),
]


@app.command()
def add(
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the new context.")],
    servers: Annotated[
        list[str],
        typer.Argument(metavar="URL", help="HTTP API addresses of the cluster's servers."),
    ],
    token_file: Annotated[
        Path | None,
        options.file(
            "File with the API secret, read on every use. `-` reads the secret from standard"
            " input and stores it in the contexts file."
        ),
    ] = None,
    ca: Annotated[
        Path | None, options.file("Trust only this CA certificate (PEM) for HTTPS.")
    ] = None,
    ca_data: Annotated[
        str | None,
        typer.Option(
            "--ca-data",
            metavar="BASE64",
            help="Alternative to --ca: the certificate itself, as `api-token create` prints it.",
        ),
    ] = None,
    project: Annotated[
        str | None, typer.Option(metavar="NAME", help="Project that commands act in by default.")
    ] = None,
    is_used: Annotated[bool, typer.Option("--use", help="Make it the default context.")] = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Save the connection settings of a cluster under a name.

    Select the context with `--context NAME`, or make it the default with `zlayerd context use
    NAME`.

    Examples:
        zlayerd context add prod 10.0.0.1 10.0.0.2 --token-file prod.token --ca prod-ca.pem
        zlayerd context add test https://test.example.org --token-file -
    """
    if ca is not None and ca_data is not None:
        raise typer.BadParameter("expected --ca or --ca-data, but not both")
    if not _NAME.fullmatch(name) or name == LOCAL:
        raise ConfigError(
            f"{name!r} is not a valid context name: expected letters, digits, `.`, `_` and `-`,"
            f" and not {LOCAL!r}, which is this machine's own server"
        )
    contexts = context_file.load()
    if name in contexts.named:
        raise ConfigError(
            f"context {name} already exists: remove it first with `zlayerd context rm {name}`"
        )
    project = "" if project is None else checked_project(project, "--project")
    addresses = parse_addresses(",".join(servers))
    if ca is not None:
        tls_context(ca)
    pem = None if ca_data is None else decode(ca_data)
    is_kept = str(token_file) == "-"
    if token_file is None:
        secret = None
    elif is_kept and sys.stdin.isatty():
        secret = checked_secret(getpass.getpass("API secret: ").strip(), "the input")
    else:
        secret = read_secret(token_file)
    if pem is not None:
        ca = context_file.ca_path(name)
        context_file.write(ca, pem)
    context = Context(
        addresses=tuple(address.url for address in addresses),
        token_file="" if token_file is None or is_kept else str(token_file.absolute()),
        token=secret.value if secret is not None and is_kept else "",
        ca_file="" if ca is None else str(ca.absolute()),
        project=project,
    )
    changed = contexts.with_context(name, context)
    if is_used:
        changed = changed.using(name)
    context_file.save(changed)
    output.outcome(output_format, _view(changed, name), name, f"added {name}")
    if not (is_used or output.is_document(output_format)):
        output.note(f"choose it: zlayerd context use {name}")


@app.command()
def use(name: _Name, output_format: options.Output = Format.TABLE) -> None:
    """Set the default context for commands; `local` is this machine's own server.

    --addr, --context and ZLAYER_ADDR take precedence.

    Example:
        zlayerd context use prod
    """
    changed = context_file.load().using(name)
    context_file.save(changed)
    output.outcome(output_format, _view(changed, name), name, f"commands now use {name}")
    for variable in ("ZLAYER_ADDR", CONTEXT_VARIABLE):
        if os.environ.get(variable):
            output.note(f"{variable} is set here, and overrides it")


@app.command("ls")
def list_contexts(output_format: options.Output = Format.TABLE) -> None:
    """List the contexts, and mark the current one.

    Example:
        zlayerd context ls
    """
    contexts = context_file.load()
    _LISTING.show(
        output_format, {"items": [_view(contexts, name) for name in (LOCAL, *contexts.named)]}
    )
    _note_dev_cluster()


@app.command()
def show(
    name: Annotated[
        str,
        typer.Argument(
            metavar="[NAME]",
            autocompletion=context_file.names,
            help="Name of a context; defaults to the current context.",
        ),
    ] = "",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Show a context, without its secret.

    Example:
        zlayerd context show prod
    """
    contexts = context_file.load()
    view = _view(contexts, name or _current(contexts))
    facts = [
        ("name", Cell(view["name"])),
        ("current", Cell("yes" if view["is_current"] else "no")),
        ("servers", Cell(", ".join(view["addresses"]))),
        ("secret", Cell(view["secret"])),
        ("ca", Cell(view["ca_file"])),
    ]
    if "project" in view:
        facts.append(("project", Cell(view["project"])))
    output.show(output_format, view, [view["name"]], lambda _: output.facts(facts))
    if view["is_current"]:
        _note_dev_cluster()


@app.command()
def rm(name: _Name, output_format: options.Output = Format.TABLE) -> None:
    """Remove a context, including its secret if that is stored in the contexts file.

    Example:
        zlayerd context rm test
    """
    if name == LOCAL:
        raise ConfigError(f"{LOCAL} is this machine's own server, and can't be removed")
    contexts = context_file.load()
    context_file.save(contexts.without(name))
    if contexts.get(name).ca_file == str(context_file.ca_path(name)):
        context_file.ca_path(name).unlink(missing_ok=True)
    output.outcome(output_format, {"name": name, "removed": True}, name, f"removed {name}")


def _note_dev_cluster() -> None:
    """Say so if commands use a running `zlayerd dev` instead of the context marked as current."""
    if any(map(os.environ.get, ("ZLAYER_ADDR", "ZLAYER_TOKEN_FILE"))):
        return
    if dev := Remote().dev_cluster():
        output.note(f"while `zlayerd dev` runs, commands use its cluster at {dev.addr} instead")


def _current(contexts: Contexts) -> str:
    return os.environ.get(CONTEXT_VARIABLE) or contexts.current or LOCAL


class _ContextView(TypedDict):
    """What may be printed of a context."""

    name: str
    is_current: bool
    addresses: list[str]
    secret: str | None
    ca_file: str | None
    project: NotRequired[str]


def _view(contexts: Contexts, name: str) -> _ContextView:
    context = contexts.get(name)
    view: _ContextView = {
        "name": name,
        "is_current": name == _current(contexts),
        "addresses": list(context.addresses),
        "secret": "kept here" if context.token else context.token_file,
        "ca_file": context.ca_file,
    }
    if context.project:
        view["project"] = context.project
    return view


def _row(item: _ContextView, _wide: bool) -> list[Cell]:
    return [
        Cell("*" if item["is_current"] else " "),
        Cell(item["name"]),
        Cell(", ".join(item["addresses"])),
        Cell(item["secret"]),
        Cell(item["ca_file"]),
        Cell(item.get("project")),
    ]


_LISTING: Listing[_ContextView] = Listing(
    headers=("USED", "NAME", "SERVERS", "SECRET", "CA", "PROJECT"),
    row=_row,
    name=lambda context: context["name"],
    empty="",
    gives_way=("CA", "SECRET"),
)

"""`zlayerd api-token`: manages the tokens of the HTTP API, which all servers accept."""

import shlex
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated, Literal

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.output.new_secret import secret_sink
from zlayer_native.client.http import ca_data
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.scalars.grants import GRANT_FORMS
from zlayer_native.model.scalars.projects import DEFAULT, shown
from zlayer_native.model.text import text
lazy from zlayer_native.client.generated.documents import (
    ApiTokenMade,
    NewApiToken,
    OwnedItem,
    RemoteAccess,
    Rotation,
    SecretHolder,
)

app = options.new_app("Create, list, rotate and revoke tokens for the HTTP API.", group=True)


#: What an API token may do; each includes those before it.
_Scope = Literal["none", "monitor", "read", "operate", "admin"]
_Name = Annotated[
    str,
    typer.Argument(
        metavar="NAME", autocompletion=suggestions.api_tokens, help="Name of the API token."
    ),
]
_Ttl = Annotated[str, options.duration("How long the secret is valid.", "--ttl")]
_Out = Annotated[
    Path | None,
    options.file("Write the secret to a new file with mode 0600 instead of printing it.", "--out"),
]


@app.command()
def create(
    remote: Remote,
    context: typer.Context,
    name: Annotated[
        str | None,
        typer.Argument(metavar="NAME", help="Name of the API token, as shown in the audit log."),
    ] = None,
    name_option: Annotated[
        str | None, typer.Option("--name", metavar="NAME", help="Alternative to the NAME argument.")
    ] = None,
    scope: Annotated[
        _Scope,
        typer.Option(
            help="monitor: read metrics, health and discovery; read: read everything except stored"
            " values and secrets, including the variables of services; operate: also change"
            " services, nodes, values and locks; admin: full access; none: only what --allow"
            " grants."
        ),
    ] = "none",
    allow: Annotated[
        list[str] | None,
        typer.Option(
            "--allow",
            metavar="GRANT",
            help=f"Permission in addition to the scope: {GRANT_FORMS}; repeatable.",
        ),
    ] = None,
    ttl: _Ttl = "",
    out: _Out = None,
    output_format: options.Output = Format.TABLE,
    user: Annotated[
        str | None,
        typer.Option(
            metavar="ACCOUNT",
            help="Run its work as this account, in place of the project's. The account must exist"
            " on the workers, which run as root.",
        ),
    ] = None,
) -> None:
    """Create an API token and print its secret.

    The secret is shown only once, and is valid on every server. If the API is open to other
    machines, the command that sets up a context on them is printed to standard error.

    With --project, the token has its scope only within that project. With --user as well, only it
    and admins can enter its work, copy files from it or start it again.

    Examples:
        zlayerd api-token create grafana --scope monitor --out grafana.token
        zlayerd api-token create --name app --allow kv:rw:app/ --ttl 90d
        zlayerd api-token create ada --scope operate --project vision --user ada
    """
    source = context.get_parameter_source("name_option")
    if name and source is not None and source.name == "COMMANDLINE":  # NAME overrides a variable.
        raise typer.BadParameter("expected NAME or --name, but not both")
    if not (name := name or name_option):
        raise typer.BadParameter("the token has no name: expected NAME or --name")
    if scope == "none" and not allow:
        raise typer.BadParameter(
            "a token needs a scope or --allow: expected monitor, read, operate or admin",
            param_hint="--scope",
        )
    request: NewApiToken = {"name": name, "scope": scope, "grants": allow or []}
    if ttl:
        request["ttl_secs"] = options.seconds(ttl, "--ttl")
    if user is not None:
        request["user"] = user
    with secret_sink(out) as sink, remote.connect() as api:
        created = api.api_tokens_create(request)
        _output_secret(created, sink, output_format, is_printed=out is None)
    if api.project_query and remote.project is None:
        output.note(f"{name} is limited to the project {api.project_query['project']}")
    if access := created.get("access"):
        # Print the command without wrapping or shortening it, because the user will copy it.
        print(_context_command(name, access, out), file=sys.stderr)


def _context_command(name: str, access: RemoteAccess, out: Path | None) -> str:
    """Return the command that sets up a context on another machine. It does not hold the secret."""
    words = ["zlayerd", "context", "add", f"{name[:50]}-{access['cluster_id'][:8]}", "--use"]
    words += [*access["urls"], "--token-file", "-" if out is None else out.name]
    if access["ca_pem"]:
        words += ["--ca-data", ca_data.encode(access["ca_pem"])]
    return shlex.join(text.plain(word) for word in words)


@app.command("ls")
def list_api_tokens(
    remote: Remote, watch: options.Watch = False, output_format: options.Output = Format.TABLE
) -> None:
    """List the API tokens and their permissions.

    A row that names a server is the admin secret in that server's data directory. That secret stops
    working when the server is removed.

    Example:
        zlayerd api-token ls
    """
    with remote.connect() as api:
        watching.show(
            api, watch, output_format, api.api_tokens_index, partial(_LISTING.show, output_format)
        )


def _row(item: SecretHolder, _wide: bool) -> list[Cell]:
    expires_ms, previous_ms = item["expires_ms"], item["previous_expires_ms"]
    expires = "never" if expires_ms is None else text.until(expires_ms)
    if previous_ms is not None:
        expires += f", the one before {text.until(previous_ms)}"
    return [
        Cell(item["name"]),
        Cell(item["scope"]),
        Cell(" ".join(item["grants"])),
        Cell("" if item["server_id"] is None else item["server_id"]),
        Cell(expires),
        Cell(text.since(item["created_ms"])),
        Cell(item.get("project")),
        Cell(item.get("user")),
    ]


_LISTING: Listing[SecretHolder] = Listing(
    headers=("NAME", "SCOPE", "GRANTS", "SERVER", "EXPIRES", "MADE", "PROJECT", "USER"),
    row=_row,
    name=lambda token: token["name"],
    empty="no API tokens; make one with `zlayerd api-token create NAME --scope SCOPE`",
    gives_way=("MADE", "SERVER"),
)


@app.command()
def rotate(
    remote: Remote,
    name: _Name,
    keep: Annotated[
        str, options.duration("How long the previous secret stays valid, at most 30 days.")
    ] = "0",
    ttl: _Ttl = "",
    out: _Out = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Replace the secret of an API token, and print the new secret.

    The old secret is rejected immediately. With --keep 1h, programs have an hour to switch.

    Example:
        zlayerd api-token rotate grafana --keep 1h --out grafana.token
    """
    request: Rotation = {"keep_secs": options.seconds(keep, "--keep")}
    if ttl:
        request["ttl_secs"] = options.seconds(ttl, "--ttl")
    with secret_sink(out) as sink, remote.connect() as api:
        created = api.api_tokens_rotate(name, request)
        _output_secret(created, sink, output_format, is_printed=out is None)


@app.command()
def revoke(remote: Remote, name: _Name, output_format: options.Output = Format.TABLE) -> None:
    """Revoke an API token: every server rejects its secrets from now on.

    Its services, schedules and runs go on, and are named on standard error. A schedule that runs
    as the token's own account starts no further run.

    Example:
        zlayerd api-token revoke grafana
    """
    with remote.connect() as api:
        response = api.api_tokens_revoke(name)
    output.outcome(output_format, response, name, f"revoked {name}")
    if work := response.get("work"):
        output.note(f"work of {name} goes on until it is removed, or applied with another token:")
        for item in work["items"]:
            output.note(f"  {_describe_owned(item, api.project)}")
        if more := work["total"] - len(work["items"]):
            output.note(f"  and {more} more")


def _describe_owned(item: OwnedItem, chosen: str) -> str:
    """Describe a service or job of a revoked token."""
    name = shown(item["name"], "" if chosen else DEFAULT)
    if not item["is_job"]:
        return f"service {name}"
    runs = ", ".join(map(str, item["runs"]))
    parts = [f"unfinished run{'s' * (len(item['runs']) > 1)} {runs}"] if runs else []
    if item["next_run_ms"] is not None and item.get("user"):
        parts.append(f"its schedule starts no further run as {item['user']}")
    elif item["next_run_ms"] is not None:
        parts.append(f"next scheduled run {text.until(item['next_run_ms'])}")
    return f"job {name}: {'; '.join(parts)}"


def _output_secret(
    created: ApiTokenMade, sink: Callable[[str], None], output_format: Format, *, is_printed: bool
) -> None:
    """Output a new secret once. If it is written to a file, the printed document omits it."""
    if is_printed:
        output.outcome(output_format, created, created["name"], created["secret"])
        return
    sink(created["secret"])
    output.show(output_format, {**created, "secret": None}, [created["name"]], lambda _: None)

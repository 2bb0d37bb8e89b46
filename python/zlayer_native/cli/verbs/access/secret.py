"""`zlayerd secret`: the secrets that the cluster keeps for services."""

from __future__ import annotations

import base64
import getpass
import sys
from errno import ENOENT
from pathlib import Path
from typing import Annotated, Any

import typer

from zlayer_native.cli import options, output, projects, suggestions
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.output.listing import Listing
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.paths import SECRETS, secret_path
from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.projects import local_name, shown
from zlayer_native.model.text import text
from zlayer_native.system.files.limited_input import read_limited

app = options.new_app("Store, list and remove the secrets of services.", group=True)

_Name = Annotated[
    str,
    typer.Argument(metavar="NAME", autocompletion=suggestions.secrets, help="Name of the secret."),
]


@app.command()
def put(
    remote: Remote,
    name: _Name,
    file: Annotated[
        str,
        typer.Argument(
            metavar="FILE",
            show_default=False,
            help="File with the value, at most 64 KiB; standard input if - or omitted.",
        ),
    ] = "-",
    form: options.Output = Format.TABLE,
) -> None:
    """Create or change a secret. On a terminal, it prompts for the value without echoing it.

    If the value changes, each service that uses the secret gets a new version, and replaces its
    replicas as in an update. A job gets the value in its next run. A value can't be read back.

    Examples:
        zlayerd secret put db
        zlayerd secret put api-key tls.key
    """
    body = {"value": base64.b64encode(_read_value(name, file)).decode()}
    with remote.connect() as api:
        done = api.put(secret_path(name), body)
    told = f"{name}: {'stored as' if done['changed'] else 'unchanged at'} version {done['version']}"
    if done["restarted"]:
        told += f"; new version of {', '.join(done['restarted'])}"
    output.outcome(form, done, name, told)
    for user in done.get("outdated", ()):
        output.note(
            f"warning: {user} keeps the old value: its project's settings have changed since it was"
            " applied, so apply its file again"
        )


def _read_value(name: str, file: str) -> bytes:
    from zlayer_native.model.limits import VALUE_BYTES_MAX

    try:
        if file == "-" and sys.stdin is not None and sys.stdin.isatty():
            return getpass.getpass(f"Value of {name}: ").encode(errors="surrogateescape")
        return read_limited(Path(file), VALUE_BYTES_MAX)
    except EOFError:
        return b""
    except OSError as error:
        # The argument is not quoted: it may be the value itself.
        source = "standard input" if file == "-" else "FILE"
        hint = "; pass the value in a file or on standard input" * (error.errno == ENOENT)
        raise ConfigError(f"{source}: {error.strerror}{hint}") from None


@app.command("ls")
def list_command(
    remote: Remote, all_projects: projects.AllProjects = False, form: options.Output = Format.TABLE
) -> None:
    """List the secrets, and the services that use them.

    Those that hold the variables of a job of `zlayerd sbatch` or of Dask are left out.

    Example:
        zlayerd secret ls
    """
    with remote.connect(all_projects=all_projects) as api:
        page = api.get(SECRETS, projects.query(all_projects))
    page["items"] = [item for item in page["items"] if not item.get("for_job")]
    projects.across(_SECRETS, api, all_projects).show(form, page)
    if lost := [shown(item["name"]) for item in page["items"] if not item["is_readable"]]:
        output.note(f"restored without their key, so put them again: {', '.join(lost)}")


def _row(item: dict[str, Any], _: bool) -> list[Cell]:
    return [
        Cell(item["name"]),
        Cell(item["version"]),
        Cell(text.since(item["updated_ms"])),
        Cell(item["updated_by"]),
        Cell(",".join(map(local_name, item["services"])) or "-"),
    ]


_SECRETS = Listing(
    headers=("NAME", "VERSION", "UPDATED", "BY", "SERVICES"),
    row=_row,
    name="name",
    empty="no secrets",
)


@app.command("rm")
def remove(remote: Remote, name: _Name, form: options.Output = Format.TABLE) -> None:
    """Remove a secret. The command fails while a service uses the secret.

    Example:
        zlayerd secret rm db
    """
    with remote.connect() as api:
        done = api.delete(secret_path(name))
    output.outcome(form, done, name, f"{name}: removed")

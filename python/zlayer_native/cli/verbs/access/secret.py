"""`zlayerd secret`: the secrets that the cluster keeps for services."""

import base64
import getpass
import sys
from collections.abc import Collection, Sequence
from errno import ENOENT
from pathlib import Path
from typing import Annotated, cast

import typer

from zlayer_native.cli import options, output, projects, suggestions
from zlayer_native.cli.output import Cell, Format
from zlayer_native.cli.output.listing import Listing
from zlayer_native.cli.verbs.service.lookup import Wait, wait_until_done
from zlayer_native.client.admin.secrets import awaited_version, put_together, users_of
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ApiError, ConfigError
from zlayer_native.model.scalars.projects import local_name, shown
from zlayer_native.model.text import text
from zlayer_native.system.files.limited_input import read_limited
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.verbs.access import secret_folder
lazy from zlayer_native.client.generated.documents import (
    SecretsStored,
    SecretStored,
    SecretSummary,
    SecretVersion,
)
lazy from zlayer_native.model.limits import SECRET_BYTES_MAX

app = options.new_app("Store, list and remove the secrets of services.", group=True)

#: Seconds that --wait waits for each service, unless --timeout is given.
_WAIT_SECS = 300.0

_Name = Annotated[
    str,
    typer.Argument(metavar="NAME", autocompletion=suggestions.secrets, help="Name of the secret."),
]


@app.command()
def put(
    remote: Remote,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="NAME", autocompletion=suggestions.secrets, help="Name of the secret."
        ),
    ] = None,
    file: Annotated[
        str,
        typer.Argument(
            metavar="FILE",
            show_default=False,
            help="File with the value, at most 64 KiB; standard input if - or omitted.",
        ),
    ] = "-",
    output_format: options.Output = Format.TABLE,
    folder: Annotated[
        Path | None,
        typer.Option(
            "--from-folder",
            metavar="DIR",
            help="Change several secrets in one step: each file is the secret of its name. At most"
            " 64 files, and 256 KiB in all.",
        ),
    ] = None,
    env_file: Annotated[
        Path | None,
        typer.Option(
            "--from-env",
            metavar="FILE",
            help="Change several secrets in one step: each NAME=VALUE of a .env file is the secret"
            " NAME. At most 64 variables, and 32 KiB in all.",
        ),
    ] = None,
    prefix: Annotated[
        str, typer.Option(metavar="TEXT", help="With --from-env: name the secrets TEXT.NAME.")
    ] = "",
    wait: Wait = False,
) -> None:
    """Create or change a secret. On a terminal, it prompts for the value without echoing it.

    If the value changes, each service that uses the secret replaces its replicas as in an update,
    each in its own version. A job gets the value in its next run. A value can't be read back.
    --wait waits up to five minutes for each service, or for --timeout. Its exit code is 3 if a
    replica does not start with the value.

    Examples:
        zlayerd secret put db
        zlayerd secret put api-key tls.key
        zlayerd secret put --from-folder renewed --wait
        zlayerd secret put --from-env .env --prefix shop
    """
    if sum(source is not None for source in (name, folder, env_file)) != 1:
        raise typer.BadParameter(
            "expected either the name of a secret, or --from-folder, or --from-env"
        )
    if prefix and env_file is None:
        raise typer.BadParameter("--prefix needs --from-env")
    if env_file is not None:
        values, notes = secret_folder.read_variables(env_file, prefix)
    elif folder is not None:
        values, notes = secret_folder.read_folder(folder)
    elif name is not None:
        if file == "-" and _is_terminal():
            with remote.connect() as api:
                if services := users_of(api.secrets_index()["items"], [name])[0]:
                    output.note(f"a new value restarts {', '.join(services)}")
        values = {name: _read_value(name, file)}
        notes = secret_folder.warnings(name, values[name])
    for note in notes:
        output.note(note)
    with remote.connect() as api:
        done: SecretStored | SecretsStored
        if name is None:
            done = put_together(api, values)
        else:
            done = api.secrets_put(name, {"value": base64.b64encode(values[name]).decode()})
        services, jobs = _users(api, done, values, wait=wait)
        _show(output_format, done, jobs)
        if wait:
            timeout = remote.timeout if "timeout" in remote.typed else _WAIT_SECS
            _wait(api, services, done["restarted"], timeout)
    if wait and done.get("outdated"):
        raise typer.Exit(exits.DEGRADED)


def _users(
    api: Api, done: SecretStored | SecretsStored, names: Collection[str], *, wait: bool
) -> tuple[list[str], list[str]]:
    """Return the services and jobs that use the secrets.

    They are looked up only with `wait`, or if the change has restarted something.
    """
    try:
        return (
            users_of(api.secrets_index()["items"], names) if wait or done["restarted"] else ([], [])
        )
    except ApiError as error:
        if not wait:
            return [], []
        error.add_note("the new value is stored: put it again with --wait to wait for it")
        raise


def _show(output_format: Format, done: SecretStored | SecretsStored, jobs: Collection[str]) -> None:
    stored: Sequence[SecretVersion]
    stored = cast("SecretsStored", done)["secrets"] if "secrets" in done else [done]
    words = {True: "stored as", False: "unchanged at"}
    lines = [
        f"{secret['name']}: {words[secret['changed']]} version {secret['version']}"
        for secret in stored
    ]
    if services := [secret for secret in done["restarted"] if secret not in jobs]:
        lines.append(f"restarting {', '.join(services)}")
    if later := [secret for secret in done["restarted"] if secret in jobs]:
        lines.append(f"in effect from the next run of {', '.join(later)}")

    def draw(_: bool) -> None:
        for line in lines:
            output.plain_line(line)

    output.show(output_format, done, (secret["name"] for secret in stored), draw)
    for user in done.get("outdated", ()):
        output.note(
            f"warning: {user} keeps the old value: its project's settings have changed since it was"
            " applied, so apply its file again"
        )


def _wait(api: Api, services: list[str], restarted: list[str], timeout: float) -> None:
    """Wait for all services that use the secrets, even if unchanged: the command may be a retry."""
    has_failed = False
    for name in services:
        try:
            service = api.services_show(name)
            if service["intent"] == "run":
                version = awaited_version(service, restarted)
                wait_until_done(
                    api,
                    {"name": name, "version": version, "revision": service["revision"]},
                    timeout,
                    "put",
                )
        except typer.Exit:
            output.note(f"{name} has not taken the new value")
            has_failed = True
        except ApiError as error:
            if error.code != "service_not_found":
                raise
    if has_failed:
        raise typer.Exit(exits.DEGRADED)


def _is_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty()


def _read_value(name: str, file: str) -> bytes:
    try:
        if file == "-" and _is_terminal():
            return getpass.getpass(f"Value of {name}: ").encode(errors="surrogateescape")
        return read_limited(Path(file), SECRET_BYTES_MAX)
    except EOFError:
        return b""
    except OSError as error:
        # The argument is not quoted: it may be the value itself.
        source = "standard input" if file == "-" else "FILE"
        hint = "; pass the value in a file or on standard input" if error.errno == ENOENT else ""
        raise ConfigError(f"{source}: {error.strerror}{hint}") from None


@app.command("ls")
def list_command(
    remote: Remote,
    all_projects: projects.AllProjects = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """List the secrets, and the services that use them.

    Those that hold the variables of a job of `zlayerd sbatch` or of Dask are left out.

    Example:
        zlayerd secret ls
    """
    with remote.connect(all_projects=all_projects) as api:
        page = api.secrets_index(all_projects=all_projects)
    page["items"] = [item for item in page["items"] if not item.get("for_job")]
    projects.across(_SECRETS, api, all_projects).show(output_format, page)
    if lost := [shown(item["name"]) for item in page["items"] if not item["is_readable"]]:
        output.note(f"restored without their key, so put them again: {', '.join(lost)}")


def _row(item: SecretSummary, _: bool) -> list[Cell]:
    return [
        Cell(item["name"]),
        Cell(item["version"]),
        Cell(text.since(item["updated_ms"])),
        Cell(item["updated_by"]),
        Cell(",".join(map(local_name, item["services"])) or "-"),
    ]


_SECRETS: Listing[SecretSummary] = Listing(
    headers=("NAME", "VERSION", "UPDATED", "BY", "SERVICES"),
    row=_row,
    name=lambda secret: secret["name"],
    empty="no secrets",
)


@app.command("rm")
def remove(remote: Remote, name: _Name, output_format: options.Output = Format.TABLE) -> None:
    """Remove a secret. The command fails while a service uses the secret.

    Example:
        zlayerd secret rm db
    """
    with remote.connect() as api:
        done = api.secrets_remove(name)
    output.outcome(output_format, done, name, f"{name}: removed")

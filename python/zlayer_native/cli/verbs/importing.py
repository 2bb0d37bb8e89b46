"""`zlayerd import`: service and job files from a Compose file."""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.errors import ConfigError
from zlayer_native.system.files.new_file import NewFile
lazy from zlayer_native.compose.choices import Choices
lazy from zlayer_native.compose.document import Document
lazy from zlayer_native.compose.importing import Imported, import_project
lazy from zlayer_native.compose.reading import read_project
lazy from zlayer_native.compose.secret_lock import (
    LOCK_NAME,
    read_data_folders,
    read_lock,
    write_lock,
)
lazy from zlayer_native.compose.secrets import Secret
lazy from zlayer_native.compose.skopeo import read_config
lazy from zlayer_native.model.text.yaml_text import is_utf8

app = options.new_app()


@app.command()
def command(
    files: Annotated[
        list[Path],
        typer.Argument(metavar="FILE...", help="Compose files; later ones override earlier ones."),
    ],
    network: Annotated[
        bool,
        typer.Option(
            "--network/--host-network",
            help="Use private networks, as Compose does, which needs workers that run as root. With"
            " --host-network, containers use their node's network, where all their ports are open.",
        ),
    ] = True,
    allow_outbound: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME",
            help="Let this service connect to any address, although `internal` or `network_mode`"
            " restricts it in Compose; repeatable.",
        ),
    ] = None,
    registry: Annotated[
        str | None,
        typer.Option(
            metavar="PREFIX",
            help="Convert each `build`, for `apply --build`. The images are named below this"
            " prefix, such as registry.example.com/team.",
        ),
    ] = None,
    ship: Annotated[
        list[Path] | None,
        typer.Option(
            metavar="PATH",
            help="Ship this mounted folder or file at each apply, although it is writable."
            " Changes by the service are not kept; repeatable.",
        ),
    ] = None,
    job: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="This service runs once, as a job; repeatable."),
    ] = None,
    service: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="This service keeps running; repeatable."),
    ] = None,
    offline: Annotated[
        bool, typer.Option("--offline", help="Ask no registry for the HEALTHCHECK of an image.")
    ] = False,
    out: Annotated[
        Path | None,
        options.file(
            "Write this new file, with paths relative to it, in place of standard output."
        ),
    ] = None,
    secrets: Annotated[
        Path | None, options.folder("Write the passwords into this new folder, one file for each.")
    ] = None,
    profile: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Also import the services of this profile; repeatable."),
    ] = None,
    env_file: Annotated[
        list[Path] | None, options.file("Variables for Compose, in place of .env; repeatable.")
    ] = None,
) -> None:
    """Print the services and jobs that a Compose file describes. No cluster is needed.

    Compose itself reads the file, so `docker compose` or `docker-compose` must be installed. No
    Docker engine has to run. Standard error names each key that has no equivalent, with what to do.
    Passwords are replaced by secrets, and are never printed. A service without a health check gets
    that of its image, if `skopeo` is installed to read it from the registry.

    Secrets' names, and folders that became volumes, are recorded in zlayer-import.lock, next to the
    first FILE. A later import then gives no service the secret of another, or the checkout's files
    in place of its data.

    Examples:
        zlayerd import compose.yaml > shop/app.yaml
        zlayerd import compose.yaml --registry registry.example.com/team --out app.yaml
        zlayerd import compose.yaml compose.prod.yaml --out app.yaml --secrets passwords
    """
    for option, path in (("--out", out), ("--secrets", secrets)):
        if path is not None and (path.exists() or path.is_symlink()):
            raise ConfigError(f"{option}: {path} exists; remove it, or choose another name")
        if path is not None and not path.absolute().parent.is_dir():
            raise ConfigError(f"{option}: there is no folder {path.parent}")
    project = read_project(files, env_file or [], profile or [])
    lock = files[0].with_name(LOCK_NAME)
    earlier = read_lock(lock)
    data_folders = read_data_folders(lock)
    imported = import_project(
        project,
        out and out.absolute().parent,
        is_private=network,
        read_config=None if offline else read_config,
        earlier=earlier,
        data_folders=data_folders,
        choices=Choices(registry, ship or (), job or (), service or (), allow_outbound or ()),
    )
    if secrets is not None:
        _check_not_shipped(secrets, imported.documents, out)
    is_lock_changed = imported.holders != earlier or {*imported.data_folders} != {*data_folders}
    if is_lock_changed:
        _write_lock(lock, imported)
    if secrets is not None:
        _write_secrets(secrets, imported.secrets)
    if out is None:
        sys.stdout.write(imported.text(allow_unicode=is_utf8(sys.stdout)))
        sys.stdout.flush()
    else:
        try:
            with out.open("x", encoding="utf-8", newline="\n") as file:
                file.write(imported.text(allow_unicode=True))
        except OSError as error:
            raise ConfigError(f"{out}: can't be written: {error.strerror}") from None

    for line in imported.exposed:
        output.note(line)
    override = files[0].with_stem(f"{files[0].stem}.override")
    if len(files) == 1 and override.exists():
        output.note(f"{override}: not read; to merge it, name it after {files[0]}")
    for line in imported.notes:
        output.note(line)
    if imported.has_data:
        output.note("Docker's volumes are not copied: fill the new ones by `zlayerd volume import`")
    if any("image_build" in document for document in imported.documents):
        output.note("`zlayerd apply --build` builds and pushes the images")
    if is_lock_changed and not (earlier or data_folders):
        output.note(f"keep {lock}: with it, a later import keeps each service's secrets and data")
    _print_needed_secrets(imported.secrets, secrets)


def _check_not_shipped(secrets: Path, documents: Sequence[Document], out: Path | None) -> None:
    """Refuse to write passwords into a folder that `apply` would upload."""
    beside = out.parent if out else Path()
    for mount in (mount for document in documents for mount in document.get("mounts", {}).values()):
        path = mount if isinstance(mount, str) else mount["path"]
        if secrets.resolve().is_relative_to((beside / path).resolve()):
            raise ConfigError(
                f"--secrets: {secrets} is in {path}, which `apply` ships; choose another folder"
            )


def _write_lock(lock: Path, imported: Imported) -> None:
    try:
        write_lock(lock, imported.holders, imported.data_folders)
    except OSError as error:
        raise ConfigError(
            f"{lock} can't be written ({error.strerror}), and without it a later import may give a"
            " service the secret of another: import from a folder that you can write to"
        ) from None


def _write_secrets(folder: Path, secrets: Sequence[Secret]) -> None:
    try:
        folder.mkdir(mode=0o700)
    except OSError as error:
        raise ConfigError(f"{folder}: can't be made: {error.strerror}") from None
    for secret in secrets:
        if secret.value:
            with NewFile(folder / secret.name) as file:
                file.write(secret.value)


def _print_needed_secrets(secrets: Sequence[Secret], folder: Path | None) -> None:
    """Say which secrets the output needs, and how to store them."""
    written = [item for item in secrets if folder is not None and item.value]
    if written:
        output.note(
            f"store these secrets with `zlayerd secret put --from-folder {folder}`,"
            " and then delete that folder:"
        )
    for secret in written:
        output.note(f"  {secret.name}: {secret.origin}")
    if others := [item for item in secrets if item not in written]:
        can_write = any(other.value for other in others)
        hint = ", or import with --secrets DIR to get them as files" if can_write else ""
        output.note(f"store each of these secrets with `zlayerd secret put NAME`{hint}:")
    for secret in others:
        output.note(f"  {secret.name}: {secret.origin}{'' if secret.value else ' (no value here)'}")

"""`zlayerd service apply` and `diff`: a service file against the cluster."""

import os
from typing import Annotated, cast

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.service import display as service_output
from zlayer_native.cli.verbs.service.addresses import show_address
from zlayer_native.cli.verbs.service.lookup import (
    Wait,
    WaitTimeout,
    wait_until_done,
)
from zlayer_native.client.http.connection import Remote
from zlayer_native.errors import ZLayerError
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.following import backend_of, each
lazy from zlayer_native.cli.verbs.service import uploading
lazy from zlayer_native.cli.verbs.service.applying import apply_sequentially
lazy from zlayer_native.client.apply.applying import Outcome
lazy from zlayer_native.client.apply.diff import differences
lazy from zlayer_native.client.apply.parts import ApplyOptions, read_file_parts
lazy from zlayer_native.client.apply.pulling import pull_again
lazy from zlayer_native.client.generated.documents import ServiceChanged
lazy from zlayer_native.model.services.declaration import Service


def unsplit(
    context: typer.Context, option: typer.CallbackParam, files: list[str] | None
) -> list[str] | None:
    """Take the option's variable as one path, also where it has spaces."""
    source = context.get_parameter_source(str(option.name))
    is_variable = source is not None and source.name == "ENVIRONMENT"
    return [os.environ[str(option.envvar)]] if is_variable else files


_Files = Annotated[
    list[str] | None,
    typer.Option(
        "--file",
        "-f",
        metavar="FILE",
        callback=unsplit,
        help="YAML file with one or more services, or a directory of such files; - for standard"
        " input; repeatable.",
    ),
]


def apply(
    remote: ChangingRemote,
    paths: options.FileArguments = None,
    file: _Files = None,
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run", help="Show what would change and why, without changing anything."
        ),
    ] = False,
    accept_volume: options.AcceptVolume = None,
    pull: options.Pull = False,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    output_format: options.Output = Format.TABLE,
) -> None:
    """Create or update the services in FILE, one after another.

    All are checked before any is changed, and each comes after those that it needs. If `replicas`
    is omitted, an existing service keeps its count. An `artifact` is packed, and uploaded unless
    the cluster already has it; --dry-run lists its files.

    With --wait, the exit code is 0 when all updates are complete, 3 if an update was rolled back,
    is held or was replaced by another, and 1 on timeout. After a failure or timeout, the remaining
    services are not applied.

    Examples:
        zlayerd service apply -f web.yaml --wait
        zlayerd service apply -f db.yaml -f services/ --dry-run
    """
    seconds = options.seconds(timeout, "--timeout")
    if dry_run and wait:
        raise typer.BadParameter("--dry-run can't be combined with --wait")
    apply_options = ApplyOptions(dry_run=dry_run, accept_volumes=accept_volume or ())
    parts = read_file_parts(options.files(paths, file), Service)
    if pull:
        pull_again(parts)

    def follow_up(outcome: Outcome) -> None:
        if not output.is_document(output_format):
            service_output.change(
                output_format, cast("ServiceChanged", outcome.answer), dry_run=dry_run
            )
        if wait:
            show_address(api, wait_until_done(api, outcome.answer, seconds, "apply"))

    with remote.connect() as api:
        apply_sequentially(api, parts, apply_options, output_format, follow_up)


def diff(remote: ChangingRemote, paths: options.FileArguments = None, file: _Files = None) -> None:
    """Compare the services in FILE with those in the cluster, including defaults.

    The exit code is 0 if there are no differences, 1 if there are, and 2 or higher on an error.

    Example:
        zlayerd service diff -f web.yaml
    """
    try:
        differing = _print_differences(options.files(paths, file), remote)
    except ZLayerError as error:
        if exits.code_of(error) != exits.ERROR:
            raise
        hint = getattr(error, "hint", "")
        for line in [*f"error: {error}".split("\n"), *([f"hint: {hint}"] if hint else [])]:
            output.note(line)
        raise typer.Exit(exits.USAGE) from None  # 1 says that something differs.
    if differing:
        output.note(f"the cluster differs from the file: {', '.join(differing)}")
        raise typer.Exit(1)


def _print_differences(files: list[str], remote: Remote) -> list[str]:
    """Print how the file and the cluster differ; return the names of the services that do."""
    parts = read_file_parts(files, Service)
    differing = []
    with remote.connect() as api:
        for part, lines in each(differences(backend_of(api), parts)):
            if part.shipment.artifact is not None:
                uploading.warn(part.name, part.shipment.artifact)
            for line in lines:
                output.plain_line(line)
            differing += [part.name] if lines else []
    return differing

"""`zlayerd service apply` and `diff`: a service file against the cluster."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated, Any

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.output import Format
from zlayer_native.cli.verbs.service import display as service_output
from zlayer_native.cli.verbs.service import uploading
from zlayer_native.cli.verbs.service.lookup import (
    Wait,
    WaitTimeout,
    path_of,
    wait_until_done,
)
from zlayer_native.client.http import artifacts
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.paths import SECRETS
from zlayer_native.errors import ApiError, ZLayerError
from zlayer_native.system.processes import exits

if TYPE_CHECKING:
    from zlayer_native.model.services.reading import Declared
    from zlayer_native.model.workload.workload import W

#: Services that a message names.
_NAMED_MAX = 10


def unsplit(context: typer.Context, option: typer.CallbackParam, files: list[str]) -> list[str]:
    """Take the option's variable as one path, also where it has spaces."""
    source = context.get_parameter_source(str(option.name))
    is_variable = source is not None and source.name == "ENVIRONMENT"
    return [os.environ[str(option.envvar)]] if is_variable else files


_Files = Annotated[
    list[str],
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
    file: _Files,
    dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run", help="Show what would change and why, without changing anything."
        ),
    ] = False,
    wait: Wait = False,
    timeout: WaitTimeout = "5m",
    form: options.Output = Format.TABLE,
) -> None:
    """Create or update the services in FILE, one after another.

    All files are validated first. If `replicas` is omitted, an existing service keeps its count.
    An `artifact` is packed, and uploaded unless the cluster already has it; --dry-run lists its
    files.

    With --wait, the exit code is 0 when all updates are complete, 3 if an update was rolled back,
    is held or was replaced by another, and 1 on timeout. After a failure or timeout, the remaining
    services are not applied.

    Examples:
        zlayerd service apply -f web.yaml --wait
        zlayerd service apply -f db.yaml -f services/ --dry-run
    """
    from zlayer_native.model.services import Service
    from zlayer_native.model.services.reading import read_declared

    seconds = options.seconds(timeout, "--timeout")
    if dry_run and wait:
        raise typer.BadParameter("--dry-run can't be combined with --wait")
    read = read_declared(file, Service)

    def follow_up(api: Api, _: Service, answer: dict[str, Any]) -> None:
        if not output.is_document(form):
            service_output.change(form, answer, dry_run=dry_run)
        if wait:
            wait_until_done(api, answer, seconds, "apply")

    with remote.connect() as api:
        apply_each(api, read, path_of, follow_up, dry_run=dry_run, form=form)


def apply_each(
    api: Api,
    read: list[Declared[W]],
    path: Callable[[str], str],
    follow_up: Callable[[Api, W, dict[str, Any]], None],
    *,
    dry_run: bool,
    form: Format,
    force: bool = False,
) -> None:
    """Apply services or jobs one after another; after a failure, name those that are left.

    Args:
        api: the API.
        read: what the files declare.
        path: returns the path in the API for a name.
        follow_up: is called with each answer, before the next one is applied.
        dry_run: change nothing.
        form: the format; a document with all answers is printed at the end.
        force: a changed job may cancel the queued runs of other owners.
    """
    from zlayer_native.model.documents.local_files import resolve, resolve_inputs

    resolved = [resolve(one.service, functools.partial(artifacts.admit, api)) for one in read]
    names = [one.service.name for one in read]
    answers = []
    query = {key: "true" for key, is_set in (("dry_run", dry_run), ("force", force)) if is_set}
    _check_secrets(api, read)
    try:
        for with_artifact, packed in resolved:
            workload, inputs = resolve_inputs(with_artifact)
            if inputs is not None and not dry_run:
                uploading.upload(api, workload.name, inputs)
            if packed is not None:
                uploading.warn(workload.name, packed)
                if not dry_run:
                    uploading.upload(api, workload.name, packed)
            # What is not in the file is left to the server, which may be of another version.
            declared = workload.model_dump(mode="json", exclude_unset=True)
            answers.append(api.put(path(workload.name), declared, query))
            if packed is not None and dry_run:
                answers[-1]["artifact"] = uploading.described(packed)
                if not output.is_document(form) and form is not Format.NAME:
                    uploading.show_files(workload.name, packed)
            follow_up(api, workload, answers[-1])
    except (ZLayerError, typer.Exit):
        if not dry_run and (left := names[names.index(workload.name) + 1 :]):
            more = f" and {len(left) - _NAMED_MAX} more" * (len(left) > _NAMED_MAX)
            output.note(f"not applied: {', '.join(left[:_NAMED_MAX])}{more}")
        raise
    finally:
        if output.is_document(form) and answers:
            output.document(form, {"items": answers})


def _check_secrets(api: Api, read: list[Declared[W]]) -> None:
    """Report the secrets that the cluster lacks, with their lines, before anything is applied."""
    from zlayer_native.model.services.reading import check_secrets

    check_secrets(read, lambda: {item["name"] for item in api.get(SECRETS)["items"]})


def diff(remote: ChangingRemote, file: _Files) -> None:
    """Compare the services in FILE with those in the cluster, including defaults.

    The exit code is 0 if there are no differences, 1 if there are, and 2 or higher on an error.

    Example:
        zlayerd service diff -f web.yaml
    """
    try:
        differing = _print_differences(file, remote)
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
    from zlayer_native.model.applications.diff import difference
    from zlayer_native.model.documents.local_files import resolve
    from zlayer_native.model.services import Service, normalized
    from zlayer_native.model.services.reading import read_declared

    differing = []
    declared = read_declared(files, Service)
    with remote.connect() as api:
        for one in declared:
            service, origin = one.service, one.origin
            found = _find(api, service.name)
            there = dict(found["spec"])
            if service.replicas is None:
                there.pop("replicas", None)  # The file leaves the number as it is.
            resolved, packed = resolve(service, functools.partial(artifacts.admit, api))
            if packed is not None:
                uploading.warn(service.name, packed)
            old = f"{service.name} (cluster, version {found['version']})"
            lines = difference(
                there, normalized(resolved), (old, f"{service.name} ({origin.name})")
            )
            for line in lines:
                output.plain_line(line)
            differing += [service.name] * bool(lines)
    return differing


def _find(api: Api, name: str) -> dict[str, Any]:
    try:
        return api.get(path_of(name))
    except ApiError as error:
        if error.code != "service_not_found":
            raise
        return {"spec": {}, "version": "none"}

"""`zlayerd apply`: the services and jobs of an application, together."""

import time
from typing import Annotated, Any

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.output import Format
from zlayer_native.model.applications.remarks import remarks
lazy from zlayer_native.cli.following import backend_of, complete
lazy from zlayer_native.cli.verbs.application.waiting import wait_for_each, wait_for_release
lazy from zlayer_native.cli.verbs.service.applying import apply_as_release, outcomes
lazy from zlayer_native.client.apply.building import build_images, note_unbuilt
lazy from zlayer_native.client.apply.left_over import left_over
lazy from zlayer_native.client.apply.parts import ApplyOptions, read_application_parts
lazy from zlayer_native.client.apply.pulling import pull_again
lazy from zlayer_native.client.generated.documents import ApplicationChanged
lazy from zlayer_native.model.applications.sources import Sources
lazy from zlayer_native.model.views.applied import Applied

app = options.new_app()


@app.command()
def command(
    remote: ChangingRemote,
    paths: options.FileArguments = None,
    file: Annotated[
        list[str] | None,
        typer.Option(
            "--file",
            "-f",
            metavar="FILE",
            help="YAML file with services and jobs, or a directory of such files; - for standard"
            " input; repeatable.",
        ),
    ] = None,
    var: Annotated[
        list[str] | None,
        typer.Option("--var", metavar="NAME=VALUE", help="Set one of the files' vars; repeatable."),
    ] = None,
    var_file: Annotated[
        list[str] | None,
        typer.Option(metavar="FILE", help="YAML or JSON file with values of vars; repeatable."),
    ] = None,
    message: Annotated[
        str, typer.Option("--message", "-m", metavar="TEXT", help="Record this on new versions.")
    ] = "",
    application: Annotated[
        str | None,
        typer.Option(
            "--app",
            metavar="NAME",
            help="Apply as a release of an application: if one service fails, all are rolled back.",
        ),
    ] = None,
    prune: Annotated[
        bool,
        typer.Option(
            "--prune",
            help="With --app: once the release has succeeded, remove what is no longer declared.",
        ),
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Check everything and show a diff; change nothing.")
    ] = False,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until services are ready and jobs have succeeded.")
    ] = False,
    timeout: Annotated[
        str | None,
        typer.Option(
            "--timeout",
            metavar="DURATION",
            help="Time limit for --wait, per service or job; by default 5m for a service, and none"
            " for a job. With --app, also for the release as a whole.",
        ),
    ] = None,
    force: Annotated[
        bool, typer.Option("--force", help="Let a changed job cancel queued runs of other owners.")
    ] = False,
    accept_volume: options.AcceptVolume = None,
    pull: options.Pull = False,
    build: Annotated[
        bool,
        typer.Option(
            "--build", help="Build and push each `image_build` first, with Podman or Docker."
        ),
    ] = False,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Create or update the services and jobs of an application, in the order of their needs.

    Everything is checked before anything is changed. The cluster keeps the order, with or without
    --wait. An unchanged job runs again if its last run did not succeed, or if a job that it needs
    has run since. New versions record the git commit of their files.

    With --app, all is one numbered release. If one of its services fails, all are rolled back to
    the previous release, with or without --wait. Jobs are not run again, and volumes are unchanged.

    With --wait, the exit code is 0 when all is done, 3 if a run or an update failed, and 1 on
    timeout. The output ends with the URL of each web service.

    Examples:
        zlayerd apply --wait
        zlayerd apply -f shop/ --wait -m "Fix the cart"
        zlayerd apply -f shop/ --app shop --prune --wait
        zlayerd apply -f shop/ --var-file staging.yaml --dry-run
    """
    file = options.files(paths, file)
    limit = None if timeout is None else options.seconds(timeout, "--timeout")
    if dry_run and wait:
        raise typer.BadParameter("--dry-run can't be combined with --wait")
    if prune and application is None:
        raise typer.BadParameter("--prune needs --app, which says what belongs together")
    sources = Sources(file, options.labels(var, "--var"), var_file or [])
    if sources.skipped:
        output.note(f"skipped, with no service or job: {', '.join(sources.skipped)}")
    parts = read_application_parts(sources, message)
    done: list[Applied] = []
    if pull:
        pull_again(parts)
    if build:
        build_images(parts, output.note, dry_run=dry_run)
    else:
        note_unbuilt(parts, output.note)
    apply_options = ApplyOptions(
        dry_run=dry_run, force=force, accept_volumes=accept_volume or (), converges=True
    )
    began = time.monotonic()
    with remote.connect() as api:
        if application is not None:
            done, begun = apply_as_release(api, application, parts, apply_options, prune=prune)
            _show_release(output_format, begun, done, dry_run)
            if wait:
                wait_for_release(api, begun, limit)
        else:
            for warning in complete(left_over(backend_of(api), file, parts, accept_volume or ())):
                output.note(f"warning: {warning}")
            try:
                for outcome in outcomes(api, parts, apply_options):
                    done.append(outcome.applied)
                    _show(output_format, done[-1], dry_run)
            finally:
                if output.is_document(output_format) and done:
                    output.document(output_format, {"items": [*map(_as_document, done)]})
        if wait:  # A release waits neither for jobs, nor for services that it has not changed.
            wait_for_each(api, done, limit, began)


def _show_release(
    output_format: Format, begun: ApplicationChanged, done: list[Applied], dry_run: bool
) -> None:
    if output.is_document(output_format):
        document = {
            "items": [*map(_as_document, done)],
            "application": begun["name"],
            "release": begun["release"],
            "prune": begun["prune"],
            "left_over": begun["left_over"],
            "notes": begun["notes"],
        }
        output.document(output_format, document)
        return
    for applied in done:
        _show(output_format, applied, dry_run)
    if output_format is not Format.NAME:
        began = "would begin" if dry_run else "began"
        output.plain_line(f"{begun['name']}: release {begun['release']} {began}")
    for remark in remarks(begun, dry_run=dry_run):
        output.note(remark)


def _as_document(applied: Applied) -> dict[str, Any]:
    return {**vars(applied), "notes": [*applied.notes]}


def _show(output_format: Format, applied: Applied, dry_run: bool) -> None:
    if output.is_document(output_format):
        return
    is_changed = applied.action != "unchanged"
    would = "would be " if dry_run and is_changed else ""
    run = "" if applied.run is None else f", run {applied.run}"
    summary = f"{applied.name}: {would}{applied.action}, version {applied.version}{run}"
    for line in (
        [applied.name] if output_format is Format.NAME else [summary, *applied.diff.splitlines()]
    ):
        output.plain_line(line)
    for note in applied.notes:
        if is_changed or not note.startswith("order: "):
            output.note(f"{applied.name}: {note}")

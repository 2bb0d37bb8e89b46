"""`zlayerd apply`: the services and jobs of an application, together."""

from __future__ import annotations

import contextlib
import math
from typing import Annotated, Any

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.cli.output import Format
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ZLayerError
from zlayer_native.model.text import text
from zlayer_native.system.processes import exits

app = options.new_app()

#: Seconds that `--wait` gives a service by default, as `zlayerd service apply` does.
_SERVICE_SECS = 300
#: Lines of a failed task that are shown, and characters of each, as for a replica.
_LINES_MAX, _LINE_CHARACTERS_MAX = 10, 400


@app.command()
def command(
    remote: ChangingRemote,
    file: Annotated[
        list[str],
        typer.Option(
            "--file",
            "-f",
            metavar="FILE",
            help="YAML file with services and jobs, or a directory of such files; - for standard"
            " input; repeatable.",
        ),
    ],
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
            " for a job.",
        ),
    ] = None,
    force: Annotated[
        bool, typer.Option("--force", help="Let a changed job cancel queued runs of other owners.")
    ] = False,
    pull: options.Pull = False,
    form: options.Output = Format.TABLE,
) -> None:
    """Create or update the services and jobs of an application, in the order of their needs.

    Everything is checked before anything is changed. The cluster keeps the order, with or without
    --wait. An unchanged job runs again if its last run did not succeed, or if a job that it needs
    has run since. New versions record the git commit of their files.

    With --wait, the exit code is 0 when all is done, 3 if a run or an update failed, and 1 on
    timeout.

    Examples:
        zlayerd apply -f shop/ --wait -m "Fix the cart"
        zlayerd apply -f shop/ --var-file staging.yaml --dry-run
    """
    from zlayer_native.cli.verbs.service.applying import outcomes
    from zlayer_native.client.apply.parts import How, of_application
    from zlayer_native.client.apply.pulling import pull_again
    from zlayer_native.model.applications.sources import Sources

    limit = None if timeout is None else options.seconds(timeout, "--timeout")
    if dry_run and wait:
        raise typer.BadParameter("--dry-run can't be combined with --wait")
    sources = Sources(file, options.labels(var, "--var"), var_file or [])
    for warning in sources.warnings:
        output.note(f"warning: {warning}")
    if sources.skipped:
        output.note(f"skipped, with no service or job: {', '.join(sources.skipped)}")
    parts, done = of_application(sources, message), list[dict[str, Any]]()
    if pull:
        pull_again(parts)
    with remote.connect() as api:
        try:
            for outcome in outcomes(api, parts, How(dry_run=dry_run, force=force, converges=True)):
                done.append({**vars(outcome.applied), "notes": [*outcome.applied.notes]})
                _show(form, done[-1], dry_run)
        finally:
            if output.is_document(form) and done:
                output.document(form, {"items": done})
        if wait:
            _wait(api, done, limit)


def _show(form: Format, one: dict[str, Any], dry_run: bool) -> None:
    if output.is_document(form):
        return
    would = "would be " * (dry_run and one["action"] != "unchanged")
    run = "" if one["run"] is None else f", run {one['run']}"
    summary = f"{one['name']}: {would}{one['action']}, version {one['version']}{run}"
    for line in [one["name"]] if form is Format.NAME else [summary, *one["diff"].splitlines()]:
        output.plain_line(line)
    for note in one["notes"]:
        if one["action"] != "unchanged" or not note.startswith("order: "):
            output.note(f"{one['name']}: {note}")


def _wait(api: Api, done: list[dict[str, Any]], limit: float | None) -> None:
    """Wait for each in turn, until one fails."""
    from zlayer_native.cli.verbs.service.lookup import wait_until_done

    for at, one in enumerate(done, 1):
        try:
            if one["kind"] == "service":
                wait_until_done(api, one, _SERVICE_SECS if limit is None else limit, "apply")
            elif one["run"] is not None:
                _wait_for_run(api, one, math.inf if limit is None else limit)
        except typer.Exit:
            if left := ", ".join(other["name"] for other in done[at:]):
                output.note(f"not waited for: {left}; nothing new starts that needs {one['name']}")
            raise


def _wait_for_run(api: Api, applied: dict[str, Any], limit: float) -> None:
    """Wait until a run has succeeded; otherwise show the last lines of a failed task, and exit."""
    from zlayer_native.cli.verbs.job.waiting import report, wait_for_end

    name, run = applied["name"], applied["run"]
    job = wait_for_end(api, name, run, limit, applied["notes"])
    if job["failures"] and job["run"]["state"] != "succeeded":
        with contextlib.suppress(ZLayerError):  # The failure is reported without them.
            _show_last_lines(api, name, run, job["failures"][0]["example"]["task"])
    if not report(job):
        raise typer.Exit(exits.DEGRADED)


def _show_last_lines(api: Api, name: str, run: int, task: int) -> None:
    from zlayer_native.cli.verbs.job.logs import parts
    from zlayer_native.model.output.run_reader import RunOutputReader

    reader = RunOutputReader(follow=False, run=run, task=task, since_ms=0, tail=_LINES_MAX)
    for part in parts(api, name, reader, follow=False):
        for block in reader.take(part):
            if block["stream"] in ("stdout", "stderr"):
                for line in block["text"].splitlines():
                    output.note(f"  {name}.{task} | {text.plain(line[:_LINE_CHARACTERS_MAX])}")

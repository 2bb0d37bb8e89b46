"""Reports where a run's results are and how long they are retained."""

import contextlib
import shlex
from pathlib import Path

from zlayer_native.cli import output
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError, ZLayerError
from zlayer_native.model.text import text
lazy from zlayer_native.cli.following import backend_of, complete
lazy from zlayer_native.client.generated.documents import LeftView, RunSummary
lazy from zlayer_native.client.inside.outputs import fetch


def note(
    name: str, run: RunSummary, *, is_newest: bool = True, are_outputs_fetched: bool = False
) -> None:
    """Name the files that the tasks of a run have left, and say when its results are deleted."""
    left, which = run.get("left"), "" if is_newest else f" --run {run['run']}"
    has_files = bool(left and left["files"])
    if left and has_files:
        names, nodes = left["names"], left["nodes"]
        where = f"node {nodes[0]}" if len(nodes) == 1 else f"{len(nodes)} nodes"
        output.note(f"{name}: left {_files(left)} ({text.size(left['bytes'])}) on {where}")
        example = names[0] if names and "`" not in names[0] else "PATH"
        source = shlex.quote(f"{name}.{left['task']}:{example}")
        pronoun = "it" if left["files"] == 1 else "one"
        output.note(f"`zlayerd cp {source} .{which}` copies {pronoun} here")
    if left and left["deleted"]:
        output.note(f"{name}: a node has deleted files that its tasks had left, to make room")
    if (saved := run.get("checkpoints")) and run["ended_ms"]:
        contents = (
            "its checkpoint is"
            if run["count"] == 1
            else f"the checkpoints of {saved} of its tasks are"
        )
        output.note(f"{name}: {contents} stored, and a retry goes on from there")
    has_outputs = bool(run.get("outputs")) and not are_outputs_fetched
    if (until := run.get("kept_until_ms")) and (has_files or has_outputs or saved):
        reason = "fetching the outputs shortens --keep-for to an hour, or a day with --detach"
        if has_files or saved:
            reason = (
                f"all of --keep-for, because it has {'left files' if has_files else 'checkpoints'}"
            )
        output.note(f"{name}: its results are kept until {text.local_time(until)} ({reason})")


def _files(left: LeftView) -> str:
    names, count = left["names"], int(left["files"])
    if not names:
        return f"{count} file{'s' * (count != 1)}"
    return ", ".join(names) + (f" and {count - len(names)} more" if count > len(names) else "")


def warn_if_retention_ignored(api: Api, name: str) -> None:
    """Warn if the servers ignore `--keep-for` for a new run."""
    with contextlib.suppress(ApiError):
        spec = api.jobs_show(name, max_lanes=0)["spec"]
        if not spec.get("keep_results_for"):
            output.note(
                f"{name}: its results are deleted {spec['keep_for']} after its end, because"
                " --keep-for needs feature level 6 on all servers"
            )


def download_outputs(
    api: Api, name: str, which: tuple[int, int], artifact: Path | None, *, has_failed: bool
) -> None:
    """Download the outputs of a run, given by its number and its count, to the current folder."""
    run = which[0]
    task = 0 if which[1] == 1 else None
    try:
        fetched = complete(fetch(backend_of(api), name, Path(), task, run, artifact=artifact))
    except ZLayerError as error:
        if not (has_failed and getattr(error, "code", "") == "no_outputs"):
            error.add_note(f"the outputs are still stored: `zlayerd job get {name}` tries again")
            raise
        output.note(f"nothing was fetched: {error}")
        return
    for warning in fetched.warnings:
        output.note(warning)
    if reason := fetched.incomplete:
        output.note(f"{name}: the fetched files may be partial: {reason}")

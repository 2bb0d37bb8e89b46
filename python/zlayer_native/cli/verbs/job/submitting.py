"""Creating the job of `zlayerd run`, with its artifact."""

import re
from pathlib import Path
from typing import NamedTuple

import typer

from zlayer_native.cli.verbs.service.display import draw_notes
from zlayer_native.client.following.read_backend import key_of
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
from zlayer_native.model.text import suggested
from zlayer_native.system.processes.exits import UNKNOWN_CODE
lazy from zlayer_native.cli.following import complete
lazy from zlayer_native.cli.verbs.service import uploading
lazy from zlayer_native.client.generated.documents import Artifact, Job, JobChanged
lazy from zlayer_native.client.http.artifacts import admit
lazy from zlayer_native.model.jobs.task_selection import only_text
lazy from zlayer_native.model.packing.packing import pack

#: The option of `zlayerd run` for each job key whose option is not named after it.
_OPTIONS = {
    "exec": "COMMAND",
    "env_from_secret": "--secret",
    "stop": "--stop-signal",
    "resources": "--cpu, --memory or --gpu",
    "resources.limit": "--hard-limits",
    "resources.cpu": "--cpu",
    "resources.memory": "--memory",
    "resources.devices.gpu": "--gpu",
    "place.max_per_node": "--max-per-node",
    "outputs": "--fetch",
    "allow_plaintext": "--allow-plaintext",
    "image_secret": "--image-secret",
    "ports": "--port",
    "volumes": "--volume",
    "keep_for": "--keep-for",
}


class Submitted(NamedTuple):
    """The number of the new run, and the last note on it."""

    run: int
    note: str


class Repeat(NamedTuple):
    """The tasks of an earlier run to repeat, the revision of its job, and its lanes' fences."""

    only: str
    revision: int
    fences: frozenset[int] = frozenset()


def repeat_of(api: Api, name: str, only: str) -> Repeat:
    """Check `--only`, and that `name` is a job that `zlayerd run` may replace."""
    only = only_text(only)
    try:
        earlier = api.jobs_show(name)
    except ApiError as error:
        if error.code != "job_not_found":
            raise
        reason = f"there is no run {name}, or it has expired; leave --only out to run all tasks"
        raise typer.BadParameter(reason, param_hint="--only") from None
    if not earlier["spec"].get("temporary"):
        reason = f"{name} is from a job file; use `zlayerd job apply` with that file and --only"
        raise typer.BadParameter(suggested.completed(reason), param_hint="--only")
    return Repeat(only, earlier["revision"], frozenset(lane["fence"] for lane in earlier["lanes"]))


def uploaded(api: Api, name: str, path: Path, *, dry_run: bool) -> Artifact:
    """Pack an artifact, and upload it or list its files; return its key."""
    packed = pack(path, lambda contents: admit(api, contents))
    uploading.warn(name, packed)
    if dry_run:
        uploading.show_files(name, packed)
    else:
        complete(uploading.upload(api, name, packed))
    return {"sha256": packed.sha256, "size": packed.size, "name": packed.name}


def submit(
    api: Api,
    name: str,
    job: Job,
    *,
    is_generated: bool,
    dry_run: bool = False,
    repeat: Repeat | None = None,
) -> Submitted:
    """Create the job, or with `repeat` replace it. An error about a key names its option."""
    try:
        response = _put(api, name, job, is_generated=is_generated, dry_run=dry_run, repeat=repeat)
    except UnicodeEncodeError:
        raise typer.BadParameter("the command and its variables must be valid UTF-8") from None
    except ApiError as error:
        if error.code == UNKNOWN_CODE:
            error.add_note(f"`zlayerd job ps {name}` shows whether it runs")
        if error.code == "revision_mismatch" and repeat is None:
            reason = (
                f"{name} exists already; add --only failed before `--` and the program to repeat"
                f" its failed tasks, choose another name, or `zlayerd job rm {name}`"
            )
            raise typer.BadParameter(suggested.completed(reason), param_hint="--name") from None
        if error.code != "invalid_request":
            raise
        raise _as_usage_error(error, job) from None
    draw_notes(response)
    return Submitted(response["run"] or 1, str(response["notes"][-1]) if response["notes"] else "")


def _put(
    api: Api,
    name: str,
    job: Job,
    *,
    is_generated: bool,
    dry_run: bool,
    repeat: Repeat | None,
) -> JobChanged:
    if is_generated:  # The same declaration again starts no second run.
        return api.repeatable().jobs_apply(name, job)
    only, revision = (repeat.only, repeat.revision) if repeat else (None, 0)
    return api.jobs_apply(name, job, if_revision=revision, only=only, dry_run=dry_run)


def _as_usage_error(error: ApiError, job: Job) -> typer.BadParameter:
    """Convert a validation error into a usage error that names the option instead of the key."""
    key, problem = key_of(error)
    if (top := key.partition(".")[0]) not in (*job, "only"):
        return typer.BadParameter(suggested.completed(str(error)))
    problem = re.sub(r"`allow_plaintext: \[(.*?)\]`", r"--allow-plaintext \1", problem)
    problem = problem.replace("and env_from_secret", "and --secret")
    option = _OPTIONS.get(key) or _OPTIONS.get(top, f"--{top}")
    return typer.BadParameter(suggested.completed(problem), param_hint=option)

"""`zlayerd project`: manages the projects that share a cluster."""

import contextlib
from functools import partial
from typing import Annotated, Any, cast

import typer

from zlayer_native.cli import options, output, suggestions
from zlayer_native.cli.output import Cell, Format, watching
from zlayer_native.cli.output.listing import Listing
from zlayer_native.client.http.connection import Remote
from zlayer_native.model.scalars.sizes import size_text
from zlayer_native.model.scalars.units import duration_text
lazy from zlayer_native.client.generated.documents import NewProject, ProjectSettings, ProjectShown

app = options.new_app("Create and manage the projects that share a cluster.", group=True)

#: The value that removes a setting.
_NONE = "none"

_Name = Annotated[
    str,
    typer.Argument(
        metavar="NAME", autocompletion=suggestions.projects, help="Name of the project."
    ),
]
_User = Annotated[
    str | None,
    typer.Option(
        metavar="ACCOUNT",
        help="Run its programs as this existing account, instead of under the project's own uid.",
    ),
]
_Quota = Annotated[
    list[str] | None,
    typer.Option(
        metavar="LIMITS",
        help="Maximum resources that it may reserve, such as gpu=4,cpu=64,memory=256GiB;"
        " repeatable.",
    ),
]
_Weight = Annotated[
    int | None,
    typer.Option(
        metavar="N", min=1, max=1000, help="Its share of a busy cluster; a new project has 1."
    ),
]
_Priority = Annotated[str | None, typer.Option(metavar="N", help="Highest priority of its jobs.")]
_Paths = Annotated[
    list[str] | None,
    typer.Option(
        metavar="DIR", help="Host folder that it may use as a workdir or volume; repeatable."
    ),
]
_Select = Annotated[
    str | None,
    typer.Option(metavar="SELECTOR", help="Use only the nodes that match, such as pool=gpu."),
]
_Sandbox = Annotated[
    bool | None,
    typer.Option("--sandbox/--no-sandbox", help="Require a sandbox or an image for its programs."),
]
_MaxTime = Annotated[
    str | None,
    typer.Option(
        metavar="DURATION",
        help="Longest timeout of its jobs, such as 2d; a job without a timeout gets this one.",
    ),
]
_Default = Annotated[
    list[str] | None,
    typer.Option(
        metavar="AMOUNTS",
        help="What a task or replica reserves unless it names its own, such as cpu=1,memory=2GiB;"
        " repeatable.",
    ),
]
_OwnerQuota = Annotated[
    list[str] | None,
    typer.Option(
        metavar="LIMITS",
        help="Maximum resources that each owner may reserve, such as gpu=2; repeatable.",
    ),
]
_Services = Annotated[
    bool | None,
    typer.Option(
        "--services/--no-services",
        help="Allow services, which come before all jobs in the queue; a new project does.",
    ),
]
_HardLimits = Annotated[
    bool | None,
    typer.Option(
        "--hard-limits/--no-hard-limits",
        help="Limit the tasks of new jobs to the CPU and memory that they reserve.",
    ),
]
_Preemptible = Annotated[
    bool | None,
    typer.Option(
        "--preemptible/--no-preemptible",
        help="Make new jobs and batch scripts preemptible, unless they are interactive.",
    ),
]
_Trusted = Annotated[
    bool | None,
    typer.Option(
        "--trusted/--no-trusted",
        help="Also run it on workers that can't switch accounts, where it can read their keys.",
    ),
]

_CREATE = """Create a project: its own services, jobs and secrets, with limits on what they may do.

Give people access with `zlayerd api-token create NAME --scope operate --project PROJECT`.

Examples:
    zlayerd project create staging
    zlayerd project create vision --quota gpu=4,cpu=64 --weight 2
    zlayerd project create lab --max-time 2d --default cpu=1,memory=2GiB --owner-quota gpu=2
"""
_UPDATE = """Change settings of a project; the others stay as they are.

The value `none` removes a setting or one limit of the quota. --allow-path replaces the whole list.
Nothing that runs is stopped: it keeps its account, paths and nodes until it is applied again.
A schedule that does not meet the new settings starts no runs until then.

Examples:
    zlayerd project update vision --quota gpu=8,cpu=none
    zlayerd project update vision --select none
"""


@app.command("update", help=_UPDATE)
@app.command("create", help=_CREATE)
def put(
    remote: Remote,
    context: typer.Context,
    name: _Name,
    user: _User = None,
    quota: _Quota = None,
    weight: _Weight = None,
    max_priority: _Priority = None,
    allow_path: _Paths = None,
    select: _Select = None,
    sandbox: _Sandbox = None,
    max_time: _MaxTime = None,
    default: _Default = None,
    owner_quota: _OwnerQuota = None,
    services: _Services = None,
    hard_limits: _HardLimits = None,
    preemptible: _Preemptible = None,
    trusted: _Trusted = None,
    output_format: options.Output = Format.TABLE,
) -> None:
    """Create or update a project: both verbs take the same options."""
    settings = (
        ("user", user, None if user == _NONE else user),
        ("quota", quota, _limits(quota, "--quota")),
        ("weight", weight, weight),
        ("max_priority", max_priority, _number(max_priority or "")),
        ("allow_paths", allow_path, [] if allow_path == [_NONE] else allow_path),
        ("select", select, "" if select == _NONE else select),
        ("sandbox", sandbox, sandbox),
        ("max_time_ms", max_time, _milliseconds(max_time)),
        ("defaults", default, _limits(default, "--default")),
        ("owner_quota", owner_quota, _limits(owner_quota, "--owner-quota")),
        ("no_services", services, not services),
        ("hard_limits", hard_limits, hard_limits),
        ("preemptible", preemptible, preemptible),
        ("trusted", trusted, trusted),
    )
    body = {key: value for key, given, value in settings if given is not None}
    is_new = context.command.name == "create"
    if not (is_new or body):
        raise typer.BadParameter("nothing to change: expected an option such as --quota")
    with remote.connect() as api:
        if is_new:
            response = api.projects_create(cast("NewProject", {"name": name, **body}))
        else:
            response = api.projects_update(name, cast("ProjectSettings", body))
    output.outcome(output_format, response, name, f"{'created' if is_new else 'updated'} {name}")
    for note in response["notes"]:
        output.note(f"{name}: {note}")


def _milliseconds(max_time: str | None) -> int | None:
    if max_time is None or max_time == _NONE:
        return None
    if not (seconds := options.seconds(max_time, "--max-time")):
        raise typer.BadParameter("expected at least 1s, or none", param_hint="--max-time")
    return seconds * 1000


def _limits(given: list[str] | None, option: str) -> dict[str, object]:
    limits: dict[str, object] = {}
    for part in (part for argument in given or () for part in argument.split(",")):
        kind, _, amount = (word.strip() for word in part.partition("="))
        if not (kind and amount) or kind in limits:
            message = f"expected each resource once, such as gpu=4,cpu=none; got {part!r}"
            raise typer.BadParameter(message, param_hint=option)
        if kind == "memory" and amount.isdigit() and amount != "0":
            message = f"memory needs a unit, such as {amount}GiB"
            raise typer.BadParameter(message, param_hint=option)
        limits[kind] = _number(amount)
    return limits


def _number(word: str) -> object:
    """Convert numeric text to a number. The server parses or rejects any other text."""
    with contextlib.suppress(ValueError):
        if len(word) < 20 and "e" not in word.lower():
            return float(word) if "." in word else int(word)
    return None if word == _NONE else word


@app.command("ls")
def list_projects(
    remote: Remote, watch: options.Watch = False, output_format: options.Output = Format.TABLE
) -> None:
    """List the projects. A project's token sees only its own.

    Example:
        zlayerd project ls
    """
    with remote.connect() as api:
        watching.show(
            api, watch, output_format, api.projects_index, partial(_LISTING.show, output_format)
        )


@app.command()
def inspect(remote: Remote, name: _Name, output_format: options.Output = Format.TABLE) -> None:
    """Show a project's settings, and what is in it.

    Example:
        zlayerd project inspect vision
    """
    with remote.connect() as api:
        project = api.projects_show(name)
    facts = [*_cells(project).items(), *(("note", Cell(note)) for note in project["notes"])]
    output.show(output_format, project, [name], lambda _: output.facts(facts))


@app.command()
def rm(remote: Remote, name: _Name, output_format: options.Output = Format.TABLE) -> None:
    """Remove a project. It must be empty; the values below NAME/ are kept.

    Example:
        zlayerd project rm staging
    """
    with remote.connect() as api:
        output.outcome(output_format, api.projects_remove(name), name, f"removed {name}")


def _amounts(amounts: dict[str, Any]) -> Cell:
    shown = (f"{kind}={size_text(n) if kind == 'memory' else n}" for kind, n in amounts.items())
    return Cell(",".join(shown))


def _cells(item: ProjectShown) -> dict[str, Cell]:
    max_time = item.get("max_time_ms")
    return {
        "name": Cell(item["name"]),
        "user": Cell(item["user"]),
        "uid": Cell(None if item["user"] else item.get("uid")),
        "trusted": Cell("yes" if item.get("trusted") else "no"),
        "quota": _amounts(item["quota"]),
        "owner quota": _amounts(item.get("owner_quota", {})),
        "defaults": _amounts(item.get("defaults", {})),
        "max time": Cell(max_time and duration_text(max_time)),
        "weight": Cell(item["weight"]),
        "max priority": Cell(item["max_priority"]),
        "paths": Cell(", ".join(item["allow_paths"])),
        "select": Cell(item["select"]),
        "sandbox": Cell("required" if item["sandbox"] else "optional"),
        "may run": Cell("only jobs" if item.get("no_services") else "services and jobs"),
        "hard limits": Cell("all jobs" if item.get("hard_limits") else "optional"),
        "preemptible": Cell("all jobs" if item.get("preemptible") else "optional"),
        "services": Cell(item["services"]),
        "jobs": Cell(item["jobs"]),
        "tokens": Cell(", ".join(item["tokens"])),
    }


_HEADERS = ("NAME", "USER", "QUOTA", "WEIGHT", "SELECT", "SERVICES", "JOBS")
_LISTING: Listing[ProjectShown] = Listing(
    headers=_HEADERS,
    row=lambda item, _wide: [_cells(item)[header.lower()] for header in _HEADERS],
    name=lambda project: project["name"],
    empty="",
    gives_way=("SELECT", "USER"),
)

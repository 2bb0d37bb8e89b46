"""Handlers of `/api/v1/projects`."""

from collections.abc import Iterator, Mapping
from typing import Annotated, Any, TypedDict

from pydantic import Field
from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Created, Json, pick_fields
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.routes.nodes import checked_selector
from zlayer_native.api.security import access
from zlayer_native.errors import ProjectNotFound, RevisionMismatch
from zlayer_native.model.generated.commands import ProjectDefaults, ProjectRecord, Quota
from zlayer_native.model.generated.views import ProjectView
from zlayer_native.model.scalars import units
from zlayer_native.model.scalars.labels import is_name
from zlayer_native.model.scalars.projects import DEFAULT, is_project_name

#: Likely typos. Each would otherwise be a kind of device that nothing requests, and limit nothing.
_TYPOS = {"cpus": "cpu", "cores": "cpu", "gpus": "gpu", "mem": "memory", "ram": "memory"}
_RESOURCES = ("cpu", "memory", "gpu")
#: The settings that map resources to amounts.
_AMOUNTS = ("quota", "owner_quota", "defaults")

_Amounts = Annotated[
    dict[str, Annotated[float, Field(strict=True)] | str | None],
    fields.Expected('amounts by resource, such as {"gpu": 4, "memory": "64GiB"}'),
]


class ProjectSettings(parsing.Body):
    """Settings of a project. In an update, omitted fields keep their values."""

    #: Account that its programs run as; null for the one that the cluster assigns.
    user: fields.Name | None = None
    #: The most that it may reserve of `cpu`, `memory` and each kind of device, such as `gpu`, in
    #: the units of the service file. Null removes a limit; resources that are left out keep theirs.
    quota: _Amounts = Field(default_factory=dict)
    #: Its share of a busy cluster, relative to other projects.
    weight: Annotated[int, fields.Whole(1, 1000)] = 1
    #: Highest priority of its jobs; null for any.
    max_priority: Annotated[int | None, fields.Whole(-(2**31), 2**31 - 1)] = None
    #: Host folders that its workloads may use, including their subfolders.
    allow_paths: Annotated[
        list[Annotated[str, Field(pattern="^/")]], fields.Expected("absolute paths")
    ] = Field(default_factory=list)
    #: Selector of the nodes that it may use; empty for all.
    select: Annotated[str, Field(max_length=2048), fields.Expected("a selector")] = ""
    #: Whether its programs must run in a sandbox or a container.
    sandbox: fields.Switch = False
    #: Maximum and default `timeout` of its jobs; null for no limit.
    max_time_ms: Annotated[int | None, fields.Whole(1, 10 * 365 * 86_400_000)] = None
    #: Default `cpu` and `memory` reservation of a task or replica, in the format of `quota`.
    defaults: _Amounts = Field(default_factory=dict)
    #: Quota for each owner within the project, in the format of `quota`.
    owner_quota: _Amounts = Field(default_factory=dict)
    #: Whether it may run only jobs.
    no_services: fields.Switch = False
    #: Whether its new jobs get `resources.limit: hard`.
    hard_limits: fields.Switch = False
    #: Whether its new jobs get `preemptible: true`, unless they are interactive.
    preemptible: fields.Switch = False
    #: Whether nodes that can't switch accounts run its programs, which can then read those nodes'
    #: keys and the other work there.
    trusted: fields.Switch = False


class NewProject(ProjectSettings):
    """A project to create."""

    name: fields.ProjectName


class ProjectShown(TypedDict):
    """A project: its settings, and what is in it."""

    name: str
    user: str | None
    #: The uid and gid that its programs run as, unless it has a `user`.
    uid: int
    #: Cores of `cpu`, bytes of `memory`, and devices by kind; what is not listed has no limit.
    quota: dict[str, float]
    weight: int
    max_priority: int | None
    allow_paths: list[str]
    select: str
    sandbox: bool
    max_time_ms: int | None
    #: In the units of `quota`, as is `owner_quota`.
    defaults: dict[str, float]
    owner_quota: dict[str, float]
    no_services: bool
    hard_limits: bool
    preemptible: bool
    trusted: bool
    #: Number of its services.
    services: int
    #: Number of its jobs.
    jobs: int
    #: Names of its API tokens.
    tokens: list[str]
    #: Human-readable warnings.
    notes: list[str]


class ProjectsListed(TypedDict):
    """Projects: `default` first, then by name."""

    items: list[ProjectShown]


class ProjectRemoved(TypedDict):
    """The project that was removed."""

    name: str
    removed: bool


class Projects(Handlers):
    """Handlers of projects."""

    async def index(self, request: Request) -> Json[ProjectsListed]:
        """List the projects. A project's token gets only its own."""
        return Json(
            {"items": [*map(_project_response, await self._read(access.token(request).project))]}
        )

    async def show(self, request: Request) -> Json[ProjectShown]:
        """Get a project."""
        access.check_project(request, name := request.path_params["name"])
        return Json(_project_response(await self._read_one(name)))

    async def create(self, request: Request, body: NewProject) -> Created[ProjectShown]:
        """Create a project. Mode `static` has only `default`."""
        try:
            shown = await self._put(request, body.model_dump(), 0)
        except RevisionMismatch:
            reason = f"project {body.name} already exists"
            hint = f"`zlayerd project update {body.name} --help` lists what can be changed"
            raise Problem(409, "project_exists", reason, hint) from None
        if parse(self._core.values(f"{body.name}/", "", 1))["items"]:
            shown["notes"].append(f"its tokens reach the values that are below {body.name}/")
        return Created(shown)

    async def update(self, request: Request, body: ProjectSettings) -> Json[ProjectShown]:
        """Change settings of a project. Nothing that runs is stopped or changed by this."""
        current = await self._read_one(request.path_params["name"])
        old: Mapping[str, Any] = _project_response(current)
        merged = {key: old[key] | getattr(body, key) for key in _AMOUNTS}
        new = {**old, **body.model_dump(exclude_unset=True), **merged}
        return Json(await self._put(request, new, current["revision"]))

    async def remove(self, request: Request) -> Json[ProjectRemoved]:
        """Delete a project. Fails with `project_in_use` unless it is empty."""
        name = request.path_params["name"]
        await self._propose(request, {"type": "remove_project", "name": name})
        return Json({"name": name, "removed": True})

    async def _put(self, request: Request, given: dict[str, Any], revision: int) -> ProjectShown:
        read = {
            "quota": _parse_quota("quota", given["quota"]),
            "owner_quota": _parse_quota("owner_quota", given["owner_quota"]),
            "defaults": _parse_defaults(given["defaults"]),
            "select": checked_selector(given["select"]),
        }
        record = pick_fields(ProjectRecord, given | read)
        await self._propose(
            request, {"type": "put_project", "project": record, "if_revision": revision}
        )
        return _project_response(await self._read_one(given["name"]))

    async def _read(self, name: str | None) -> list[ProjectView]:
        await self._core.read_barrier()
        return parse(self._core.projects(name))["items"]

    async def _read_one(self, name: str) -> ProjectView:
        if is_project_name(name) and (found := await self._read(name)):
            return found[0]
        raise ProjectNotFound(f"there is no project {name}")


def _parse_quota(field: str, given: Mapping[str, float | str | None]) -> Quota:
    amounts = {
        kind: _parse_amount(field, kind, value)
        for kind, value in given.items()
        if value is not None
    }
    cpu, memory = amounts.pop("cpu", None), amounts.pop("memory", None)
    return {"cpu_millicores": cpu, "memory_bytes": memory, "devices": amounts}


def _parse_defaults(given: Mapping[str, float | str | None]) -> ProjectDefaults:
    if others := sorted(given.keys() - {"cpu", "memory"}):
        raise parsing.invalid_field("defaults", f"expected cpu or memory, got {others[0]}")
    read = _parse_quota("defaults", given)
    if (read.get("cpu_millicores") or 0) >= 2**32:
        raise parsing.invalid_field("defaults.cpu", f"no node has {given['cpu']} cores")
    return {"cpu_millicores": read.get("cpu_millicores"), "memory_bytes": read.get("memory_bytes")}


def _parse_amount(field: str, kind: str, value: float | str) -> int:
    meant = _TYPOS.get(kind.lower(), kind.lower())
    if not is_name(kind) or (meant != kind and meant in _RESOURCES):
        raise parsing.invalid_field(field, f"expected cpu, memory, gpu or a device, got {kind}")
    read = {"cpu": units.millicores, "memory": units.byte_count}.get(kind, units.thousandths)
    try:
        amount = read(int(value) if isinstance(value, float) and value.is_integer() else value)
    except ValueError, OverflowError:
        amount = -1
    if not 0 <= amount < 2**53:
        expected = "a size such as 64GiB" if kind == "memory" else "a number such as 4 or 0.5"
        raise parsing.invalid_field(f"{field}.{kind}", f"expected {expected}, got {value}")
    return amount


def _project_response(view: ProjectView) -> ProjectShown:
    switches = dict.fromkeys(("no_services", "hard_limits", "preemptible"), False)
    switches["trusted"] = view["settings"]["name"] == DEFAULT
    settings: Mapping[str, Any] = {"max_time_ms": None, **switches, **view["settings"]}
    amounts = {key: _to_api_units(settings.get(key, {})) for key in _AMOUNTS}
    return pick_fields(ProjectShown, {**settings, **view, **amounts, "notes": [*_notes(view)]})


def _to_api_units(core_amounts: Mapping[str, Any]) -> dict[str, float]:
    counted = {"cpu": core_amounts.get("cpu_millicores"), **core_amounts.get("devices", {})}
    amounts = {kind: units.number(count) for kind, count in counted.items() if count is not None}
    if (memory := core_amounts.get("memory_bytes")) is not None:
        amounts["memory"] = memory
    return amounts


def _notes(view: ProjectView) -> Iterator[str]:
    settings = view["settings"]
    if settings.get("user") == "root":
        what = "its requirements are installed outside the sandbox"
        what = what if settings["sandbox"] else "its programs run"
        yield (
            f"{what} as root, and so are not kept apart from other projects or from the worker's"
            " keys; `--user none` gives it an account of its own"
        )
    elif view["revision"] and not (settings.get("user") or view["is_uid_in_use"]):
        yield (
            "its programs are not kept apart from other projects until the feature level is 10:"
            " run `zlayerd upgrade --finish`"
        )
    if view["outdated"]:
        names = ", ".join(view["outdated"])
        yield (
            "these were applied with earlier settings or by a token that is now revoked; they stay"
            " as they are, and their schedules start no runs, until they are applied again:"
            f" {names}"
        )

"""The projects that share a cluster."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypedDict, Unpack, cast

from zlayer_native._public import public
from zlayer_native.client.http.client import Api
from zlayer_native.client.remote.group import Group, from_document
from zlayer_native.model.scalars.arguments import checked_text
lazy from zlayer_native.client.generated import documents


class ProjectSettings(TypedDict, total=False):
    """The keywords of `create` and `update`; `Project` describes them."""

    user: str | None
    quota: Mapping[str, float | str | None]
    weight: int
    max_priority: int | None
    allow_paths: Sequence[str]
    select: str
    sandbox: bool
    max_time_ms: int | None
    defaults: Mapping[str, float | str | None]
    owner_quota: Mapping[str, float | str | None]
    no_services: bool
    hard_limits: bool
    preemptible: bool
    trusted: bool


@public
@dataclass(frozen=True)
class Project:
    """A project's settings, and what is in it.

    Attributes:
        name: its name.
        user: the account that its programs run as; None for its `uid`.
        quota: the most that it may reserve at a time: `cpu` in cores, `memory` in bytes, and
            devices by kind.
        weight: its share of a busy cluster.
        max_priority: the highest priority of its jobs; None for no limit.
        allow_paths: the host folders that it may use as a workdir or volume.
        select: the selector of the nodes that it may use; empty for all.
        sandbox: whether its programs need a sandbox or an image.
        services: number of its services.
        jobs: number of its jobs.
        tokens: names of its API tokens.
        notes: remarks for people, such as that its programs are not kept apart from others.
        max_time_ms: the longest `timeout` of its jobs, which is also that of a job without one.
        defaults: the `cpu` and `memory` that a task or replica reserves unless it names its own.
        owner_quota: the most that each of its owners may reserve at a time, as in `quota`.
        no_services: whether it may run only jobs.
        hard_limits: whether its new jobs get `resources.limit: hard`.
        preemptible: whether its new jobs are preemptible, unless they are interactive.
        uid: the uid and gid that the cluster has assigned to it; None from a server before 0.7.0.
        trusted: whether workers that can't switch accounts run its programs.
    """

    name: str
    user: str | None
    quota: Mapping[str, float] = field(hash=False)
    weight: int
    max_priority: int | None
    allow_paths: tuple[str, ...]
    select: str
    sandbox: bool
    services: int
    jobs: int
    tokens: tuple[str, ...]
    notes: tuple[str, ...]
    max_time_ms: int | None = None
    defaults: Mapping[str, float] = field(default_factory=dict, hash=False)
    owner_quota: Mapping[str, float] = field(default_factory=dict, hash=False)
    no_services: bool = False
    hard_limits: bool = False
    preemptible: bool = False
    uid: int | None = None
    trusted: bool = False


@public
class ClusterProjects(Group):
    """The projects of a cluster, as in `zlayerd project`. A change needs the scope `admin`.

    A method that takes a name raises `ProjectNotFound` if there is no such project.
    """

    async def create(self, name: str, **settings: Unpack[ProjectSettings]) -> Project:
        """Create a project, with settings such as `quota={"gpu": 4, "memory": "1TiB"}`.

        Raises:
            InvalidRequest: the name or a setting can't be used.
        """
        checked_text(name, "name")
        body = cast("documents.NewProject", {"name": name, **settings})
        return from_document(Project, await self._request(Api.projects_create, body))

    async def update(self, name: str, **settings: Unpack[ProjectSettings]) -> Project:
        """Change some settings. None removes a setting, or one limit of the quota.

        Nothing that runs is stopped: it keeps its account, paths and nodes until it is applied
        again.
        """
        checked_text(name, "name")
        body = cast("documents.ProjectSettings", settings)
        return from_document(Project, await self._request(Api.projects_update, name, body))

    async def list(self) -> Sequence[Project]:
        """Return the projects. A project's token sees only its own."""
        return [
            from_document(Project, item)
            for item in (await self._request(Api.projects_index))["items"]
        ]

    async def get(self, name: str) -> Project:
        """Return a project's settings, and what is in it."""
        checked_text(name, "name")
        return from_document(Project, await self._request(Api.projects_show, name))

    async def remove(self, name: str) -> None:
        """Remove a project; the values below `NAME/` are kept.

        Raises:
            ProjectInUse: it is not empty.
        """
        checked_text(name, "name")
        await self._request(Api.projects_remove, name)

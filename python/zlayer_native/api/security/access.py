"""Authorises requests and determines their project. Every route and WebSocket calls `admit`."""

import enum
from collections.abc import Mapping
from typing import Any, cast

from starlette.requests import Request

from zlayer_native._bridge.grants import grants_allow
from zlayer_native._bridge.server import Server
from zlayer_native.api.messages.parsing import PROJECT_PARAMETER, AcrossProjects, invalid_field
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.security.auth import ApiToken, Scope
from zlayer_native.api.security.needed_grants import NeededGrant
from zlayer_native.errors import ProjectNotFound
from zlayer_native.model.scalars.grants import is_grant
from zlayer_native.model.scalars.projects import (
    DEFAULT,
    OTHER_PROJECTS_HEADER,
    PROJECT_EXPECTED,
    is_project_name,
)
from zlayer_native.model.workload.private_parts import masked, masked_row

#: The kinds of grants that are followed by a key prefix or a lock name.
_WITH_PREFIX = ("kv:r:", "kv:rw:", "lock:", "elect:")


class Reach(enum.Enum):
    """Whether a route acts on the cluster, on one project, or on data that projects share."""

    #: The whole cluster. A project's token is refused.
    CLUSTER = enum.auto()
    #: One project: the token's, or the one that `?project=` names.
    PROJECT = enum.auto()
    #: Something that projects share, such as values. A project's token reaches only its part.
    SHARED = enum.auto()


async def admit(request: Request, needed: Scope, grant: NeededGrant | None, reach: Reach) -> None:
    """Check the caller's token against a route, and determine the request's project.

    Raises:
        Problem: the token does not allow the request.
        ProjectNotFound: the request names a project that does not exist.
    """
    token_project, requested = token(request).project, _project_parameter(request)
    if requested is not None:
        check_project(request, requested)
    if reach is Reach.CLUSTER:
        check_whole_cluster(request)
    check_allowed(request, needed, grant)
    if token_project is not None and grant is not None:
        check_within(request, grant(request))
    if reach is Reach.PROJECT:
        if token_project is None and requested is not None:
            await _check_exists(request.app.state.core, requested)
        request.scope["state"]["project"] = token_project or requested


def token(request: Request) -> ApiToken:
    """Return the caller's token."""
    return cast("ApiToken", request.scope["state"]["token"])


def explicit_project(request: Request) -> str | None:
    """Return the project of the token or of `?project=`; None if neither has one."""
    return cast("str | None", request.scope["state"].get("project"))


def project(request: Request) -> str:
    """Return the project that the request acts in."""
    return explicit_project(request) or DEFAULT


def core(request: Request) -> Server:
    """Return a view of the core that is scoped to the request's project."""
    cluster: Server = request.app.state.core
    return cluster.within(explicit_project(request))


def lists_all(request: Request, query: AcrossProjects) -> bool:
    """Return whether the request asks for a list of all projects.

    Raises:
        Problem: the request also names a project.
    """
    if query.all_projects and PROJECT_PARAMETER in request.query_params:
        raise invalid_field("all_projects", f"can't be combined with {PROJECT_PARAMETER}")
    return query.all_projects


def other_projects(request: Request) -> dict[str, str]:
    """Return the header with the number of other projects, for a caller who may see them."""
    others = 0 if token(request).project else request.app.state.core.project_count() - 1
    return {OTHER_PROJECTS_HEADER: str(others)} if others else {}


def may_force(request: Request, is_requested: bool) -> bool:
    """Return whether a change may cancel the runs of other owners. `default` has no such rule."""
    return project(request) != DEFAULT and (is_requested or token(request).scope is Scope.ADMIN)


def may_read_env(request: Request) -> bool:
    """Return whether the caller is shown the values of `env`, and passwords in declarations."""
    return token(request).scope >= Scope.OPERATE


def shown(request: Request, declaration: dict[str, Any]) -> dict[str, Any]:
    """Return a service's or job's declaration as the caller may see it."""
    return declaration if may_read_env(request) else masked(declaration)


def shown_rows[Row: Mapping[str, object]](request: Request, rows: list[Row]) -> list[Row]:
    """Return rows that have a job's `title` or a `command`, as the caller may see them."""
    return rows if may_read_env(request) else [*map(masked_row, rows)]


def check_allowed(request: Request, needed: Scope, grant: NeededGrant | None) -> None:
    """Raise a problem unless the caller's token has the scope or the grant."""
    caller = token(request)
    if caller.scope >= needed:
        return
    scopes = f"the scope {needed.name.lower()}"
    has = caller.scope.name.lower()
    if grant is not None:
        sufficient = grant(request)
        if is_grant(sufficient) and grants_allow(caller.grants, sufficient):
            return
        scopes += f" or the grant {sufficient}"
        has = ", ".join([has, *caller.grants])
    raise Problem(403, "not_allowed", f"this request needs {scopes}; token {caller.name} has {has}")


def check_project(request: Request, name: str) -> None:
    """Raise a problem if the caller's token is limited to another project."""
    if token(request).project not in (None, name):
        raise _outside_project_problem(request, f"this request names the project {name}")


def check_whole_cluster(request: Request) -> None:
    """Raise a problem if the caller's token is limited to a project."""
    if token(request).project is not None:
        raise _outside_project_problem(request, "this request needs a token of the whole cluster")


def is_within(request: Request, grant: str) -> bool:
    """Return whether all that a grant covers is within the token's project, if it has one."""
    token_project = token(request).project
    if token_project is None or not grant.startswith(_WITH_PREFIX):
        return True
    return grant.startswith(tuple(f"{kind}{token_project}/" for kind in _WITH_PREFIX))


def check_within(request: Request, grant: str) -> None:
    """Refuse the request if `grant` reaches outside the project that its token is limited to."""
    if not is_within(request, grant):
        reason = f"keys, prefixes and names of locks must begin with {token(request).project}/"
        raise _outside_project_problem(request, reason)


def _outside_project_problem(request: Request, reason: str) -> Problem:
    caller = token(request)
    detail = f"{reason}; token {caller.name} is limited to the project {caller.project}"
    return Problem(403, "not_allowed", detail)


def _project_parameter(request: Request) -> str | None:
    names = request.query_params.getlist(PROJECT_PARAMETER)
    if len(names) > 1:
        raise invalid_field(PROJECT_PARAMETER, "given twice")
    if names and not is_project_name(names[0]):
        raise invalid_field(PROJECT_PARAMETER, f"expected {PROJECT_EXPECTED}")
    return names[0] if names else None


async def _check_exists(cluster: Server, name: str) -> None:
    if not cluster.has_project(name):
        await cluster.read_barrier()  # Another server may have just created the project.
        if not cluster.has_project(name):
            raise ProjectNotFound(f"there is no project {name}")

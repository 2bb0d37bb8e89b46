"""Handlers of `/api/v1/applications`. Any server forwards these requests to the leader."""

import contextlib
from typing import Annotated, Any

from pydantic import Field
from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native.api.application_routes import find_broken_routes, mark_broken_routes
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.messages.submissions import submission_of
from zlayer_native.api.messages.workloads import Forcing, read_workload
from zlayer_native.api.operations.applications import ApplicationOperations
from zlayer_native.api.published_ports import WithPublished, published_ports
from zlayer_native.api.security import access, accounts, actor
from zlayer_native.errors import ZLayerError
from zlayer_native.model.applications.limits import PARTS_MAX
from zlayer_native.model.generated import applications
from zlayer_native.model.generated.applications import (
    ApplicationChanged,
    ApplicationsPage,
    SourcesPage,
)
from zlayer_native.model.generated.spec import VersionNote
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.model.scalars.projects import project_of
from zlayer_native.model.services import Service
from zlayer_native.model.workload.workload import Workload


class NewRelease(parsing.Body):
    """The services and jobs of a release."""

    #: 1 to 100 documents as in a service file or a job file, each with its `name`, in the order of
    #: their needs. A job has `"kind": "job"`.
    declarations: list[dict[str, Any]]
    #: The reason for the release: one line of at most 200 characters.
    message: str = ""
    #: The git commit that it comes from.
    commit: str = ""
    #: Remove the application's other services and jobs once the release has succeeded.
    prune: fields.Switch = False
    #: The volumes that may start empty after a rename, or get the data of another service.
    accept_volumes: list[fields.Name] = Field(default_factory=list)
    #: Also cancel other owners' runs. Not needed in the project `default` or with the scope admin.
    force: fields.Switch = False
    #: Change nothing; only report what would happen.
    dry_run: fields.Switch = False


class EarlierRelease(parsing.Body):
    """The release to roll back to."""

    #: Defaults to the last release that succeeded, and differs from the present one.
    to: Annotated[int | None, fields.Whole(1, fields.ID_MAX)] = None
    #: Also cancel other owners' runs. Not needed in the project `default` or with the scope admin.
    force: fields.Switch = False


class ApplicationView(applications.ApplicationView, WithPublished):
    """An application with its kept releases, and its services and jobs."""


class Applications:
    """Handlers of applications and their releases."""

    async def index(
        self, request: Request, query: parsing.AcrossProjects
    ) -> Json[ApplicationsPage]:
        """List the applications, each with its health and its newest release."""
        is_all = access.lists_all(request, query)
        caller, dead = _operations_for_caller(request), _broken_routes(request)
        page, projects = await caller.listing(all_projects=is_all), {*map(project_of, dead)}
        for item in page["items"]:
            if (project := _project_of(request, item["name"])) in projects:
                with contextlib.suppress(ZLayerError):  # It may have been removed since.
                    application = await caller.show(item["name"])  # The listing lacks the members.
                    mark_broken_routes(application, project, dead)
                    item["verdict"] = application["verdict"]
        return Json(page)

    async def show(self, request: Request) -> Json[ApplicationView]:
        """Get an application with its kept releases, and its services and jobs."""
        application = await _operations_for_caller(request).show(_application_name(request))
        project = _project_of(request, application["name"])
        mark_broken_routes(application, project, _broken_routes(request))
        published = published_ports(access.core(request).within(project), application["members"])
        return Json({**application, **published})

    async def release(self, request: Request, body: NewRelease) -> Json[ApplicationChanged]:
        """Create a release atomically, and create the application if it is new.

        If one of its services fails, all of them are rolled back. A release that is still in
        progress is superseded. Upload the artifacts first.
        """
        if not is_name(name := request.path_params["name"]):
            raise parsing.invalid_field("name", f"expected {NAME_EXPECTED}")
        if not 1 <= (count := len(body.declarations)) <= PARTS_MAX:
            reason = f"1 to {PARTS_MAX} services and jobs in a release, got {count}"
            raise parsing.invalid_field("declarations", reason)
        declared = [*map(_parse_declaration, body.declarations)]
        note: VersionNote = {"message": body.message, "commit": body.commit}
        if body.accept_volumes:  # A leader of 0.6.0 rejects the field.
            note["accept_volumes"] = body.accept_volumes
        result = await _operations_for_caller(request).release(
            name,
            declared,
            note,
            prune=body.prune,
            force=access.may_force(request, body.force),
            dry_run=body.dry_run,
            submission=submission_of(request, dry_run=body.dry_run),
        )
        return Json(result)

    async def roll_back(self, request: Request, body: EarlierRelease) -> Json[ApplicationChanged]:
        """Make a release with the declarations of an earlier one. No job runs for it."""
        force = access.may_force(request, body.force)
        return Json(
            await _operations_for_caller(request).roll_back(
                _application_name(request), body.to, force=force
            )
        )

    async def remove(self, request: Request, query: Forcing) -> Json[ApplicationChanged]:
        """Delete an application, and remove its services and jobs. Volumes and secrets stay."""
        force = access.may_force(request, query.force)
        return Json(
            await _operations_for_caller(request).remove(_application_name(request), force=force)
        )

    async def sources(self, request: Request) -> Json[SourcesPage]:
        """List the services and jobs that were last applied with a `source` in this folder."""
        if not is_name(folder := request.path_params["name"]):
            raise parsing.invalid_field("name", f"expected {NAME_EXPECTED}")
        return Json(await _operations_for_caller(request).sources(folder))


def _operations_for_caller(request: Request) -> ApplicationOperations:
    caller = actor.name(request)
    return ApplicationOperations(access.core(request), caller, accounts.member(request))


def _broken_routes(request: Request) -> dict[str, str]:
    routes = parse(access.core(request).routes())["items"]
    return find_broken_routes(routes, request.app.state.proxy_middlewares)


def _project_of(request: Request, name: str) -> str:
    """Return the project of a name in a response. Within a project, names are unqualified."""
    return access.explicit_project(request) or project_of(name)


def _application_name(request: Request) -> str:
    name: str = request.path_params["name"]
    if not is_name(name):
        reason = f"there is no such application: a name must be {NAME_EXPECTED}"
        raise Problem(404, "application_not_found", reason)
    return name


def _parse_declaration(document: dict[str, Any]) -> Workload:
    name = document.get("name")
    if not isinstance(name, str) or not is_name(name):
        raise parsing.invalid_field("declarations.name", f"expected {NAME_EXPECTED}")
    model: type[Workload] = Job if document.get("kind") == "job" else Service
    try:
        return read_workload(model, name, document)
    except Problem as problem:
        raise Problem(problem.status, problem.code, f"{name}: {problem.detail}") from None

"""Handlers of `/api/v1/services`. Any server forwards these requests to the leader.

Services are written and read in the service file's format, as JSON. The core's format is not
exposed.
"""

from collections.abc import AsyncIterator, Sequence
from typing import Annotated, Any, TypedDict, cast

from pydantic import ConfigDict
from starlette.requests import Request
from starlette.types import Send

from zlayer_native._bridge.documents import parse
from zlayer_native.api.dashboard.search import SearchedCopy, ServiceSearch, next_link
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Created, Json
from zlayer_native.api.messages.consistency import STALE
from zlayer_native.api.messages.fields import DocumentedAs
from zlayer_native.api.messages.links import next_page
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.messages.submissions import submission_of
from zlayer_native.api.messages.workloads import Forcing, NoteParameters, read_workload
from zlayer_native.api.operations.feeds import services_of_core
from zlayer_native.api.operations.listing import page_of
from zlayer_native.api.operations.services import ServiceOperations
from zlayer_native.api.proxy_middlewares import ProxyMiddlewares
from zlayer_native.api.published_ports import WithPublished, published_ports
from zlayer_native.api.routes.events import Events, EventStream, accepts_stream, frame, send_chunk
from zlayer_native.api.security import access, accounts, actor
from zlayer_native.api.security.auth import Scope
from zlayer_native.errors import VersionNotFound
from zlayer_native.library.discovery.service_watch import follow_services
from zlayer_native.model.generated.services import (
    PlainVerb,
    ServiceChanged,
    ServiceDetails,
    ServiceQuery,
    ServicesNews,
    ServicesPage,
)
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.model.services import Service, declaration_of
from zlayer_native.model.workload.fields import REPLICAS_MAX
from zlayer_native.model.workload.private_parts import without_private_parts

#: A service in the service file's form; `read_workload` checks it.
ServiceDocument = Annotated[dict[str, Any], DocumentedAs(Service)]


class ServicesParameters(parsing.Page, ServiceSearch):
    """Which services to list."""

    #: Only names after this one; pass the last name of the previous page.
    after: fields.QualifiedOrEmpty = ""


class ServicesListed(ServicesPage, SearchedCopy, WithPublished):
    """A page of services, sorted by name unless `sort` says otherwise."""


class ServiceParameters(parsing.Parameters):
    """What to say of a service."""

    #: Include, for every node without a replica, the reason why it has none.
    why: fields.Switch = False


class ApplyParameters(NoteParameters):
    """How to declare a service."""

    #: Change nothing; only report what would happen.
    dry_run: fields.Switch = False
    #: Apply only if the service has this revision; 0 means that the service must not exist.
    if_revision: Annotated[int | None, fields.Whole(0, fields.ID_MAX)] = None


class NewScale(parsing.Body):
    """Either a number of replicas or a relative change, not both."""

    model_config = ConfigDict(json_schema_extra={"minProperties": 1, "maxProperties": 1})

    replicas: Annotated[int | None, fields.Whole(0, REPLICAS_MAX)] = None
    by: Annotated[int | None, fields.Whole(-REPLICAS_MAX, REPLICAS_MAX)] = None


class NamedScale(parsing.Body):
    """A service, and a number of replicas for it."""

    #: Name of the service.
    service: str
    replicas: Annotated[int, fields.Whole(0, REPLICAS_MAX)]


class Target(parsing.Body):
    """The version to roll back to."""

    #: Defaults to the last version that ran with other settings.
    to: Annotated[int | None, fields.Whole(1, fields.ID_MAX)] = None


class RebalanceParameters(parsing.Parameters):
    """Whether replicas are moved."""

    #: Move nothing; only report what would happen.
    dry_run: fields.Switch = False


class Moves(parsing.Body):
    """How many replicas to move."""

    max_moves: Annotated[int, fields.Whole(1, REPLICAS_MAX)] = 10


class SupersededShown(TypedDict):
    """In mode `static`, a declaration made during a network partition and later superseded."""

    #: Id of the node that led that side of the partition.
    leader: int
    at_ms: int
    #: The declaration, which can be submitted again; null if that side removed the service.
    spec: ServiceDocument | None


class ServiceShown(ServiceDetails):
    """Full details of a service."""

    #: The declaration, in a form that can be submitted again.
    spec: ServiceDocument
    #: Null unless a network partition left two declarations and the service is unchanged since.
    superseded: SupersededShown | None


class VersionShown(TypedDict):
    """A version of a service."""

    name: str
    version: int
    #: The declaration, without the number of replicas, which is not versioned.
    spec: ServiceDocument


class Services:
    """Handlers of services."""

    def __init__(self, events: Events) -> None:
        self._events = events

    async def index(
        self, request: Request, query: ServicesParameters
    ) -> Json[ServicesListed] | EventStream:
        """List services by name, or search and sort them; as a stream if the caller accepts one.

        `q`, `sort`, `order`, `offset` or `health` make the request a search, which is paged with
        `offset` instead of `after`, and may be a second or two behind.

        A stream sends each service with its replicas at the start, and again whenever they change.
        Each message has `event` (`service` or `removed`) and `data` (a `ServiceState`). A client
        that reconnects with `Last-Event-ID` receives `reset`, all services, then `listed`; any
        service not among them has been removed.
        """
        if query.is_search():
            if accepts_stream(request):
                raise parsing.invalid_field("Accept", "a stream can't be searched or sorted")
            found = await query.find(request)
            published = published_ports(access.core(request), found["items"])
            return Json(
                cast("ServicesListed", {**found, **published}), next_link(request, found) | STALE
            )
        core, is_all = access.core(request), access.lists_all(request, query)
        if accepts_stream(request):
            return self._events.new_stream(lambda send: self._watch(request, (), send, is_all))
        if is_all:
            await core.read_barrier()  # A project may have been created through another server.
        page = await page_of(core, "services", query.after, query.limit, all_projects=is_all)
        page |= published_ports(core, page["items"])
        names = [service["name"] for service in page["items"]]
        return Json(cast("ServicesListed", page), next_page(request, query.limit, names))

    async def _watch(
        self, request: Request, names: Sequence[str], send: Send, all_projects: bool = False
    ) -> None:
        core = access.core(request)
        parts: AsyncIterator[ServicesNews] = services_of_core(
            core, names, all_projects=all_projects
        )
        if "last-event-id" in request.headers:
            parts = _with_listing_marked(parts, send)
        states = follow_services(parts)
        while not self._events.is_stopping:
            state = await self._events.keeping_alive(anext(states), send)
            if state is None:
                return
            kind = "removed" if state.phase == "removed" else "service"
            replicas = [
                {**vars(replica), "ports": dict(replica.ports)} for replica in state.replicas
            ]
            await send_chunk(
                send, frame(state.version, kind, {**vars(state), "replicas": replicas})
            )

    async def show(
        self, request: Request, query: ServiceParameters
    ) -> Json[ServiceShown] | EventStream:
        """Get a service: its declaration, versions and replicas, and what it is waiting for.

        `why=true` adds the reason for every node that has no replica. If the caller accepts a
        stream, the format is that of the stream of all services. Below the scope `operate`, the
        declaration lacks the values of `env`, and passwords. With only the grant `services:read`,
        it also lacks the arguments of `exec`.
        """
        if accepts_stream(request):
            names = [service_name(request)]
            return self._events.new_stream(lambda send: self._watch(request, names, send))
        wanted: ServiceQuery = {"name": service_name(request), "why": query.why}
        found = await access.core(request).admin_request({"service": wanted})
        name, lost = found["name"], found["superseded"]
        superseded: SupersededShown | None = None
        if lost is not None:
            spec = lost["spec"] and declaration_of(name, lost["wanted"], lost["spec"])
            spec = spec and access.shown(request, spec)
            superseded = {"leader": lost["leader"], "at_ms": lost["at_ms"], "spec": spec}
        declared = access.shown(request, declaration_of(name, found["wanted"], found["spec"]))
        if request.scope["state"]["token"].scope < Scope.READ:
            declared, superseded = without_private_parts([declared, superseded])
        return Json({**found, "spec": declared, "superseded": superseded})

    async def version(self, request: Request) -> Json[VersionShown]:
        """Get the declaration of a retained version of a service."""
        name = service_name(request)
        version = parsing.whole_number("version", request.path_params["version"], 1, fields.ID_MAX)
        spec = access.core(request).service_spec(name, version)
        if spec is None:  # This server may be behind the one that reported the version.
            await access.core(request).read_barrier()
            spec = access.core(request).service_spec(name, version)
        if spec is None:
            raise VersionNotFound(
                f"version {version} of service {name} does not exist or is no longer kept"
            )
        declared = access.shown(request, declaration_of(name, None, parse(spec)))
        return Json({"name": name, "version": version, "spec": declared})

    async def apply(
        self, request: Request, query: ApplyParameters, body: ServiceDocument
    ) -> Json[ServiceChanged] | Created[ServiceChanged]:
        """Create a service, or update it and roll out the changes.

        `dry_run=true` changes nothing and reports what would happen. With `if_revision=N`, the
        change applies only if the service has that revision. `name` is optional in the body.
        """
        name = service_name(request)
        service = read_workload(Service, name, body)
        change = ServiceOperations(
            access.core(request),
            actor.name(request),
            name,
            query.dry_run,
            query.if_revision,
            member=accounts.member(request),
            submission=submission_of(request, dry_run=query.dry_run),
        )
        result = await change.apply(service, query.note())
        if service.route is not None:
            known: ProxyMiddlewares = request.app.state.proxy_middlewares
            result["notes"] += known.warnings(access.project(request), service.route.middlewares)
        return Created(result) if result["is_new"] and not query.dry_run else Json(result)

    async def scale(self, request: Request, body: NewScale) -> Json[ServiceChanged]:
        """Scale a service to `replicas`, or up or down by `by`."""
        if (body.replicas is None) == (body.by is None):
            raise parsing.invalid_field("body", 'expected {"replicas": 6} or {"by": -1}')
        return Json(await self._as_caller(request).scale(body.replicas, body.by))

    async def scale_named(self, request: Request, body: NamedScale) -> Json[ServiceChanged]:
        """Scale the service named in the body.

        For clients that already use this path; equivalent to `POST /api/v1/services/{name}/scale`.
        """
        change = ServiceOperations(
            access.core(request),
            actor.name(request),
            _checked(body.service),
            member=accounts.member(request),
        )
        return Json(await change.scale(body.replicas))

    async def roll_back(self, request: Request, body: Target) -> Json[ServiceChanged]:
        """Roll back to the version `to`, or undo the last update. The notes say what differs."""
        return Json(await self._as_caller(request).roll_back(body.to))

    async def rebalance(
        self, request: Request, query: RebalanceParameters, body: Moves
    ) -> Json[ServiceChanged]:
        """Move replicas to other nodes where that spreads the service more evenly.

        Replicas move a few at a time, in the order of `update.order`. A singleton stops first.
        """
        return Json(await self._as_caller(request, query.dry_run).rebalance(body.max_moves))

    async def restart(self, request: Request) -> Json[ServiceChanged]:
        """Replace all replicas, as an update would."""
        return await self._change(request, "restart")

    async def stop(self, request: Request) -> Json[ServiceChanged]:
        """Stop all replicas; the service stays declared."""
        return await self._change(request, "stop")

    async def start(self, request: Request) -> Json[ServiceChanged]:
        """Run the replicas of a stopped service again."""
        return await self._change(request, "start")

    async def pause(self, request: Request) -> Json[ServiceChanged]:
        """Pause an update: no more replicas are updated until it is resumed."""
        return await self._change(request, "pause")

    async def resume(self, request: Request) -> Json[ServiceChanged]:
        """Resume an update that is paused or on hold, or override a wait for a private network."""
        return await self._change(request, "resume")

    async def remove(self, request: Request, query: Forcing) -> Json[ServiceChanged]:
        """Stop all replicas, then delete the service."""
        return await self._change(request, "remove", query.force)

    async def _change(
        self, request: Request, verb: PlainVerb, force: bool = False
    ) -> Json[ServiceChanged]:
        if await request.body() not in (b"", b"{}"):
            raise parsing.invalid_field("body", f"{verb} takes no request body")
        return Json(await self._as_caller(request, force=force).change(verb))

    def _as_caller(
        self, request: Request, dry_run: bool = False, force: bool = False
    ) -> ServiceOperations:
        return ServiceOperations(
            access.core(request),
            actor.name(request),
            service_name(request),
            dry_run,
            force=access.may_force(request, force),
            member=accounts.member(request),
        )


async def _with_listing_marked(
    parts: AsyncIterator[ServicesNews], send: Send
) -> AsyncIterator[ServicesNews]:
    """Yield the parts; send `reset` before the first listing, and `listed` after it."""
    part = await anext(parts)
    await send_chunk(send, frame(0, "reset", {}))
    yield part
    while part["more"]:
        part = await anext(parts)
        yield part
    await send_chunk(send, frame(0, "listed", {}))
    async for part in parts:
        yield part


def service_name(request: Request) -> str:
    """Return the name in the path."""
    return _checked(request.path_params["name"])


def _checked(name: str) -> str:
    if not is_name(name):
        raise Problem(
            404, "service_not_found", f"there is no such service: a name must be {NAME_EXPECTED}"
        )
    return name

"""Handlers of service discovery: the endpoints of services, and targets for Prometheus."""

import contextlib
from collections.abc import Sequence
from typing import NotRequired, TypedDict

from starlette.requests import Request
from starlette.types import Send

from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json, pick_fields
from zlayer_native.api.messages.consistency import stale_if
from zlayer_native.api.operations.feeds import services_of_core
from zlayer_native.api.routes.events import Events, EventStream, accepts_stream, frame, send_chunk
from zlayer_native.api.routes.services import service_name
from zlayer_native.api.security import access
from zlayer_native.errors import InvalidRequest
from zlayer_native.library.discovery import endpoints
from zlayer_native.model.scalars.projects import DEFAULT, local_name, project_of, qualify

_STALE_NOTE = "these endpoints may be stale: the server could not catch up with the leader in time"


class EndpointsParameters(parsing.Parameters):
    """Query parameters that select a port of a service."""

    #: Name of the port; optional if the service has only one.
    port: fields.NameOrEmpty = ""


class TargetsParameters(parsing.Parameters):
    """Which endpoints Prometheus scrapes."""

    #: Name of the port; services without this port are omitted.
    port: fields.Name
    #: Only this service.
    service: fields.NameOrEmpty = ""


class EndpointShown(TypedDict):
    """One port of a replica that can receive requests."""

    #: `host:port`, with an IPv6 address in brackets.
    endpoint: str
    #: IP address of its node; with `network`, its private one, which only that network reaches.
    address: str
    port: int
    #: Service and slot, such as `web.3`.
    replica: str
    version: int
    node: str
    node_id: int


class EndpointsShown(TypedDict):
    """The endpoints of a service, sorted by slot."""

    service: str
    #: Name of the port; null if none was requested and the service has no replicas.
    port: str | None
    items: list[EndpointShown]
    #: Warnings: why other machines may not reach some endpoints, once for each node, and whether
    #: the endpoints are stale. Not in a stream.
    notes: NotRequired[list[str]]
    #: True if the server could not catch up with the leader in time, so these are the endpoints
    #: that it last knew; otherwise left out. A stream sends the document again once it has.
    stale: NotRequired[bool]


class TargetGroup(TypedDict):
    """One endpoint, in the Prometheus HTTP service discovery format."""

    targets: list[str]
    labels: dict[str, str]


class Discovery:
    """Handlers of the endpoints of services."""

    def __init__(self, events: Events) -> None:
        self._events = events

    async def endpoints(
        self, request: Request, query: EndpointsParameters
    ) -> Json[EndpointsShown] | EventStream:
        """List the endpoints of a service, as a stream if the caller accepts one.

        A stream sends the same document as an `endpoints` event, at the start and whenever the
        endpoints change. It stays open if the service is removed, and ends if this server cannot
        reach a leader.
        """
        name, port = service_name(request), query.port or None
        if accepts_stream(request):
            return self._events.new_stream(lambda send: self._watch(request, name, port, send))
        service = await endpoints.read_service(services_of_core(access.core(request), [name]), name)
        port = endpoints.chosen_port(service, port)
        shown = _endpoints_response(name, port, endpoints.endpoints_of(service, port))
        # The core appends address warnings to a replica's detail. They all name this option.
        warned = (
            replica
            for replica in service.replicas
            if replica.is_endpoint and "--advertise" in replica.detail
        )
        if notes := {
            replica.node_id: f"node {replica.node}: {replica.detail}" for replica in warned
        }:
            shown["notes"] = list(notes.values())
        if service.stale:
            shown.setdefault("notes", []).append(_STALE_NOTE)
        return Json(shown, stale_if(service.stale))

    async def _watch(self, request: Request, name: str, port: str | None, send: Send) -> None:
        changes = endpoints.follow_endpoints(services_of_core(access.core(request), [name]), port)
        # An invalid port ends the stream. The client learns why from a plain request.
        with contextlib.suppress(InvalidRequest):
            while not self._events.is_stopping:
                found = await self._events.keeping_alive(anext(changes), send, needs_leader=True)
                if found is None:
                    return
                await send_chunk(
                    send, frame(0, "endpoints", _endpoints_response(name, port, found))
                )

    async def prometheus(
        self, request: Request, query: TargetsParameters
    ) -> Json[list[TargetGroup]]:
        """List the endpoints of all services for one port name, for `http_sd_configs`.

        Each target has the labels `__meta_zlayer_service`, `_replica`, `_version`, `_node`,
        `_node_id` and `_port`, and outside `default` also `_project`. If the request names neither
        a project nor a service, all projects are listed.
        """
        names = [query.service] if query.service else []
        parts = services_of_core(access.core(request), names, all_projects=True, port=query.port)
        services = await endpoints.read_services(parts)
        groups: list[TargetGroup] = [
            {
                "targets": [str(endpoint)],
                "labels": _labels(
                    qualify(access.project(request), service.name), query.port, endpoint
                ),
            }
            for service in services
            for endpoint in endpoints.endpoints_of(service, query.port)
        ]
        return Json(groups, stale_if(any(service.stale for service in services)))


def _endpoints_response(
    name: str, port: str | None, found: Sequence[endpoints.Endpoint]
) -> EndpointsShown:
    items = [
        pick_fields(EndpointShown, {"endpoint": str(endpoint), **vars(endpoint)})
        for endpoint in found
    ]
    shown: EndpointsShown = {"service": name, "port": port, "items": items}
    if any(endpoint.stale for endpoint in found):
        shown["stale"] = True
    return shown


def _labels(service: str, port: str, endpoint: endpoints.Endpoint) -> dict[str, str]:
    labels = {name: getattr(endpoint, name) for name in ("replica", "version", "node", "node_id")}
    labels = {"service": local_name(service), **labels, "port": port}
    if project_of(service) != DEFAULT:
        labels |= {"project": project_of(service), "replica": local_name(endpoint.replica)}
    return {f"__meta_zlayer_{name}": str(value) for name, value in labels.items()}

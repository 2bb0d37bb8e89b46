"""Handlers that list routes, and serve them with their endpoints to Traefik's HTTP provider."""

from typing import TypedDict

from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.ingress_servers import current_urls, listed_urls
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.protocol import ApiOptions
from zlayer_native.api.routed_services import RoutedServices
from zlayer_native.api.security import access
from zlayer_native.api.server_origins import ServerOrigins
from zlayer_native.api.traefik_configuration import (
    ServedRoute,
    TraefikConfiguration,
    configuration,
    routes_with_endpoints,
)
from zlayer_native.model.scalars.projects import local_name, project_of
from zlayer_native.model.services.ingress import server_balancer
from zlayer_native.model.services.route import MIDDLEWARES_HEADER, SERVERS_HEADER


class TraefikParameters(parsing.Parameters):
    """Query parameters of Traefik's poll for routes."""

    #: An entry point on which Traefik's `ping` service answers, once it has loaded this document.
    ping: fields.NameOrEmpty = ""


class RouteSummary(TypedDict):
    """A host and path whose requests the ingress sends to a service."""

    #: Name of the service, without its project.
    service: str
    project: str
    host: str
    #: This path and all below it.
    path: str
    #: Name of the port that gets the requests.
    port: str
    #: The middlewares that requests pass through, in order.
    middlewares: list[str]
    #: The middlewares that an ingress does not define, according to its polls of this server. If
    #: there are any, the route answers 503.
    missing_middlewares: list[str]
    #: The versions of the service that have this route.
    versions: list[int]
    #: Number of replicas that get its requests now.
    endpoints: int


class RoutesAnswer(TypedDict):
    """Routes, sorted by project, host and path."""

    items: list[RouteSummary]


class ApiServers(TypedDict):
    """Where a proxy polls for routes."""

    #: URLs of the servers' APIs, as far as they are known, sorted.
    urls: list[str]
    #: CAs of their certificates, in PEM; empty if the operator provides the certificates.
    ca_pem: str
    #: The cluster's active feature level.
    feature_level: int


class Traefik:
    """Handlers of routes."""

    def __init__(self, core: Server, options: ApiOptions, origins: ServerOrigins) -> None:
        self._core, self._options, self._origins = core, options, origins
        self._routed = RoutedServices(core)

    async def servers(self, request: Request) -> Json[ApiServers]:
        """Get the URLs and CAs of the servers' APIs, for a proxy that polls them."""
        urls = self._options.remote_urls() or self._origins.all()
        ca_pem = self._options.https_ca()
        level = parse(self._core.status())["feature_level"]["level"]
        return Json({"urls": sorted(urls), "ca_pem": ca_pem, "feature_level": level})

    async def index(self, request: Request, query: parsing.AcrossProjects) -> Json[RoutesAnswer]:
        """List the routes, with the number of their endpoints."""
        core = access.core(request)
        core = core if access.lists_all(request, query) else core.within(core.project)
        items = [*map(self._summary, routes_with_endpoints(*await self._routed.read(core)))]
        items.sort(key=lambda route: (route["project"], route["host"], route["path"]))
        return Json({"items": items})

    async def show(self, request: Request, query: TraefikParameters) -> Json[TraefikConfiguration]:
        """Get routes and their endpoints, for Traefik's HTTP provider.

        Without a project, it has all that the token may see. A server that can't reach a leader
        answers with an error, so that Traefik keeps the routes that it has. A proxy may list the
        middlewares of its file provider in the header `Zlayer-Middlewares`, separated by commas.
        """
        routes, services = await self._routed.read(access.core(request))
        address = request.client.host if request.client else "-"
        if (names := request.headers.get(MIDDLEWARES_HEADER)) is not None:
            self._options.proxy_middlewares.note(
                address, access.explicit_project(request), names, routes
            )
        document = configuration(
            routes_with_endpoints(routes, services, by_service=False), query.ping
        )
        if header := request.headers.get(SERVERS_HEADER):
            urls = self._urls_to_poll(address, header)
            for key, part in server_balancer(urls, self._options.https_ca(), priority=2).items():
                document["http"].setdefault(key, {}).update(part)
        return Json(document)

    def _urls_to_poll(self, address: str, header: str) -> list[str]:
        """Return the URLs that a proxy should poll.

        The URLs in the proxy's own file are always included, since it may not reach any others.
        """
        listed = listed_urls(header)
        if not header.endswith("*"):
            return listed
        addresses = (member["api_addr"] for member in self._core.members()["items"])
        current = current_urls(listed, addresses, self._origins.all())
        known = {*current, *self._options.remote_urls()}
        self._options.stale_proxies.note_file(
            address, is_stale=bool(current) and known.isdisjoint(listed)
        )
        return sorted({*listed, *current})

    def _summary(self, route: ServedRoute) -> RouteSummary:
        project, known = project_of(route.service), self._options.proxy_middlewares
        return {
            "service": local_name(route.service),
            "project": project,
            "host": route.host,
            "path": route.path,
            "port": route.port,
            "middlewares": route.middlewares,
            "missing_middlewares": known.missing(project, route.middlewares),
            "versions": route.versions,
            "endpoints": len(route.urls),
        }

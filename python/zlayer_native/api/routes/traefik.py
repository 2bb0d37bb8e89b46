"""The handler that gives routes and their endpoints to Traefik's HTTP provider."""

from __future__ import annotations

import asyncio
import hashlib
import time
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Any, TypedDict

from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.operations.feeds import services_of_core
from zlayer_native.api.protocol import ApiOptions
from zlayer_native.api.security import access
from zlayer_native.api.server_origins import ServerOrigins
from zlayer_native.client.library.endpoints import endpoints_of
from zlayer_native.client.library.service_watch import ServiceState, follow_services
from zlayer_native.errors import CoreStopped, NoLeader
from zlayer_native.model.generated.services import ServicesNews
from zlayer_native.model.generated.views import RouteView
from zlayer_native.system.supervision import spawn
from zlayer_native.system.time_limits import time_limit

#: Seconds for which services are followed after the last poll, and that a poll waits for them.
_FOLLOW_SECS, _WAIT_SECS = 60.0, 15.0
#: Name of the middleware and of the transport that all routes share.
_SHARED = "zlayer"


class TraefikParameters(parsing.Parameters):
    """What to add to the routes."""

    #: An entry point on which Traefik's `ping` service answers, once it has loaded this document.
    ping: fields.NameOrEmpty = ""


class TraefikConfiguration(TypedDict):
    """A dynamic configuration of Traefik 3."""

    #: Routers, services, middlewares and transports, each by name.
    http: dict[str, dict[str, Any]]


class ApiServers(TypedDict):
    """Where a proxy polls for routes."""

    #: URLs of the servers' APIs, as far as they are known, sorted.
    urls: list[str]
    #: CAs of their certificates, in PEM; empty if the operator provides the certificates.
    ca_pem: str


class Traefik:
    """Follows the services while it is polled, so that a poll does not read all replicas."""

    def __init__(self, core: Server, options: ApiOptions, origins: ServerOrigins) -> None:
        self._core, self._options, self._origins = core, options, origins
        self._services: dict[str, ServiceState] = {}
        self._is_listed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._polled = 0.0

    async def servers(self, request: Request) -> Json[ApiServers]:
        """Get the URLs and CAs of the servers' APIs, for a proxy that polls them."""
        urls = self._options.remote_urls() or self._origins.all()
        return Json({"urls": sorted(urls), "ca_pem": self._options.https_ca()})

    async def show(self, request: Request, query: TraefikParameters) -> Json[TraefikConfiguration]:
        """Get routes and their endpoints, for Traefik's HTTP provider.

        Without a project, it has all that the token may see. A server that can't reach a leader
        answers with an error, so that Traefik keeps the routes that it has.
        """
        self._polled = time.monotonic()
        if self._task is None or self._task.done():
            self._task = spawn(self._follow(), "zlayer-routes")
        await self._core.read_barrier()
        try:
            async with time_limit(_WAIT_SECS):
                await self._is_listed.wait()
        except TimeoutError:
            raise NoLeader(f"no leader listed the services within {_WAIT_SECS:g} s") from None
        routes = parse(access.core(request).routes())["items"]
        return Json(configuration(routes, self._services, query.ping))

    async def _follow(self) -> None:
        try:
            async for service in follow_services(self._parts()):
                self._services[service.name] = service
                if not service.replicas:
                    del self._services[service.name]
        except CoreStopped:
            pass
        finally:
            self._is_listed.clear()
            self._services = {}

    async def _parts(self) -> AsyncIterator[ServicesNews]:
        async for part in services_of_core(self._core, (), all_projects=True):
            if time.monotonic() - self._polled > _FOLLOW_SECS:
                return
            yield part
            if not part["more"]:
                self._is_listed.set()


def configuration(
    routes: Iterable[RouteView], services: Mapping[str, ServiceState], ping: str
) -> TraefikConfiguration:
    """Describe routes to Traefik. The core has checked that their texts are safe in a rule."""
    routers: dict[str, Any] = {}
    urls: dict[str, set[str]] = {}
    for route in routes:
        host, path, service = route["host"], route["path"], services.get(route["service"])
        mark = hashlib.sha256(f"{route['service']} {host}{path}".encode()).hexdigest()[:16]
        name = f"{route['service'].replace('.', '-')}-{mark}"
        # A prefix alone would give /apiary to /api.
        below = "" if path == "/" else f" && (Path(`{path}`) || PathPrefix(`{path}/`))"
        routers[name] = {"rule": f"Host(`{host}`){below}", "service": name}
        routers[name]["middlewares"] = [_SHARED]
        endpoints = endpoints_of(service, route["port"]) if service else ()
        own = (f"http://{one}" for one in endpoints if one.version in route["versions"])
        urls.setdefault(name, set()).update(own)
    if ping:
        routers["ping"] = {"rule": "Path(`/ping`)", "service": "ping@internal"}
        routers["ping"]["entryPoints"] = [ping]
    parts = {
        "routers": routers,
        "services": {name: {"loadBalancer": _balancer(own)} for name, own in urls.items()},
        # Traefik repeats only a request that it has not begun to send.
        "middlewares": {_SHARED: {"retry": {"attempts": 4}}},
        # An idle connection is closed before a replica does so under a request: gunicorn waits 2 s.
        "serversTransports": {
            _SHARED: {"forwardingTimeouts": {"dialTimeout": "2s", "idleConnTimeout": "1s"}}
        },
    }
    return {"http": {key: part for key, part in parts.items() if part}}  # It refuses empty ones.


def _balancer(urls: set[str]) -> dict[str, Any]:
    servers = {"servers": [{"url": url} for url in sorted(urls)]} if urls else {}
    return {**servers, "serversTransport": _SHARED}

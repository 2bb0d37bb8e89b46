"""Joins routes with their endpoints, for the list of routes and for Traefik."""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, TypedDict

from zlayer_native.library.discovery.endpoints import endpoints_of
from zlayer_native.library.discovery.service_watch import ServiceState
from zlayer_native.model.generated.views import RouteView
from zlayer_native.model.services.route import with_provider

#: Name of the middleware and of the transport that all routes share.
_SHARED = "zlayer"
#: Name of a service without servers, which answers 503.
_UNAVAILABLE = "zlayer-unavailable"


class TraefikConfiguration(TypedDict):
    """A dynamic configuration of Traefik 3."""

    #: Routers, services, middlewares and transports, each by name.
    http: dict[str, dict[str, Any]]


@dataclass(frozen=True)
class ServedRoute:
    """A routed host and path of a service, with the versions and endpoints that serve it."""

    service: str
    host: str
    path: str
    port: str
    middlewares: list[str]
    versions: list[int]
    urls: list[str]


def routes_with_endpoints(
    routes: Iterable[RouteView], services: Mapping[str, ServiceState], *, by_service: bool = True
) -> list[ServedRoute]:
    """Join routes with their endpoints, merging the versions of a route during an update.

    While a release moves a route, two services have it. Without `by_service`, those are merged too.
    """
    variants: dict[tuple[str, str, str], list[RouteView]] = {}
    for route in routes:
        service = route["service"] if by_service else ""
        variants.setdefault((service, route["host"], route["path"]), []).append(route)
    return [_merge_route_variants(group, services) for group in variants.values()]


def _merge_route_variants(
    variants: list[RouteView], services: Mapping[str, ServiceState]
) -> ServedRoute:
    urls: set[str] = set()
    serving = []
    for route in variants:
        service = services.get(route["service"])
        endpoints = endpoints_of(service, route["port"]) if service else ()
        if route_urls := {
            f"http://{endpoint}" for endpoint in endpoints if endpoint.version in route["versions"]
        }:
            urls |= route_urls
            serving.append(route)
    # Any of these replicas may get a request, so it has to pass the middlewares of all of them.
    serving = serving or variants[:1]
    names = {with_provider(name): name for route in serving for name in route["middlewares"]}
    versions = {version for route in variants for version in route["versions"]}
    first = serving[0]
    return ServedRoute(
        service=first["service"],
        host=first["host"],
        path=first["path"],
        port=first["port"],
        middlewares=[*names.values()],
        versions=sorted(versions),
        urls=sorted(urls),
    )


def configuration(routes: Iterable[ServedRoute], ping: str) -> TraefikConfiguration:
    """Build Traefik's configuration. The core has checked that hosts and paths are safe."""
    routers: dict[str, Any] = {}
    services: dict[str, Any] = {}
    for route in routes:
        host, path = route.host, route.path
        digest = hashlib.sha256(f"{route.service} {host}{path}".encode()).hexdigest()[:16]
        name = f"{route.service.replace('.', '-')}-{digest}"
        # A prefix alone would route /apiary to /api.
        below = "" if path == "/" else f" && (Path(`{path}`) || PathPrefix(`{path}/`))"
        rule = f"Host(`{host}`){below}"
        middlewares = [*map(with_provider, route.middlewares), _SHARED]
        routers[name] = {"rule": rule, "service": name, "middlewares": middlewares}
        services[name] = _service(route.urls)
        if route.middlewares:
            # Traefik drops a router whose middleware it lacks. Its requests must not then go to the
            # service of a shorter path. By default, a rule's length is its priority.
            fallback = {"rule": rule, "service": _UNAVAILABLE, "priority": len(rule) - 1}
            routers[f"{name}-fallback"], services[_UNAVAILABLE] = fallback, _service([])
    if ping:
        routers["ping"] = {"rule": "Path(`/ping`)", "service": "ping@internal"}
        routers["ping"]["entryPoints"] = [ping]
    parts = {
        "routers": routers,
        "services": services,
        # Traefik retries only a request that it has not started to send.
        "middlewares": {_SHARED: {"retry": {"attempts": 4}}},
        # Close an idle connection before a replica does so in the middle of a request: gunicorn
        # waits 2 s.
        "serversTransports": {
            _SHARED: {"forwardingTimeouts": {"dialTimeout": "2s", "idleConnTimeout": "1s"}}
        },
    }
    # Traefik rejects empty sections.
    return {"http": {key: part for key, part in parts.items() if part}}


def _service(urls: list[str]) -> dict[str, Any]:
    servers = {"servers": [{"url": url} for url in urls]} if urls else {}
    return {"loadBalancer": {**servers, "serversTransport": _SHARED}}

"""What the routes of an application's services mean for its health, and for a release."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from zlayer_native.api.proxy_middlewares import ProxyMiddlewares
from zlayer_native.model.generated.applications import ApplicationView
from zlayer_native.model.generated.views import RouteView
from zlayer_native.model.scalars.projects import local_name, project_of, qualify
from zlayer_native.model.services import Service
from zlayer_native.model.services.route import with_provider
from zlayer_native.model.workload.workload import Workload


def dead_routes(routes: Iterable[RouteView], known: ProxyMiddlewares) -> dict[str, str]:
    """Return a reason for each service, by its qualified name, whose route lacks a middleware."""
    return {
        route["service"]: f"its route answers 503: the ingress does not define {', '.join(missing)}"
        for route in routes
        if (missing := known.missing(project_of(route["service"]), route["middlewares"]))
    }


def mark_dead_routes(app: ApplicationView, project: str, dead: Mapping[str, str]) -> None:
    """Make the members that are in `dead`, and their application, no better than `degraded`."""
    for member in app["members"]:
        if why := dead.get(qualify(project, member["name"])):
            named = f"{member['name']}: {why}"
            for verdict, reason in ((member["verdict"], why), (app["verdict"], named)):
                if verdict["health"] not in ("down", "failed"):
                    verdict["health"] = "degraded"
                verdict["reason"] = "; ".join(filter(None, (verdict["reason"], reason)))
                verdict["alarm"] = True


class _Way(NamedTuple):
    service: str
    host: str
    path: str
    middlewares: Sequence[str]

    def covers(self, other: _Way) -> bool:
        return self.host == other.host and f"{other.path}/".startswith(f"{self.path.rstrip('/')}/")


def unguarded_paths(
    routes: Iterable[RouteView], declared: Sequence[Workload], pruned: Collection[str]
) -> Iterator[str]:
    """Warn of each pruned route whose requests go to another route without its middlewares.

    `routes` are those of one project, and `declared` is its new release.
    """
    before = [
        _Way(local_name(one["service"]), one["host"], one["path"], one["middlewares"])
        for one in routes
    ]
    replaced = {*pruned, *(one.name for one in declared)}
    after = [way for way in before if way.service not in replaced]
    for one in declared:
        if isinstance(one, Service) and (route := one.route):
            after += (_Way(one.name, host, route.path, route.middlewares) for host in route.host)
    for gone in (way for way in before if way.service in pruned):
        if heirs := [way for way in after if way.covers(gone)]:
            heir = max(heirs, key=lambda way: len(way.path))
            kept = {*map(with_provider, heir.middlewares)}
            if lost := [name for name in gone.middlewares if with_provider(name) not in kept]:
                yield (
                    f"warning: once {gone.service} is removed, requests for {gone.host}{gone.path}"
                    f" go to {heir.service}, and no longer pass {', '.join(lost)}: make sure that"
                    f" {heir.service} serves nothing private there"
                )

"""Tracks the middlewares that proxies report when they poll for routes.

Traefik drops a route whose middleware is missing, and only logs that. The generated ingress
therefore sends the names of its middlewares with each poll, so that the servers can report missing
ones.
"""

import time
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from zlayer_native.api.stale_proxies import with_alarm
from zlayer_native.model.generated.admin import ClusterHealth
from zlayer_native.model.generated.views import RouteView
from zlayer_native.model.scalars.projects import project_of
from zlayer_native.model.services.route import FILE_PROVIDER, with_provider

#: Seconds for which a poll is remembered. Traefik polls each second, and rotates through up to 7
#: servers.
_KEPT_SECS = 30.0
#: Maximum number of remembered proxies.
_PROXIES_MAX = 64


class _Poll(NamedTuple):
    until: float
    #: Names of the proxy's middlewares, each with its provider.
    defined: frozenset[str]
    #: The projects that have a route with a middleware that this proxy lacks.
    broken: frozenset[str]


class ProxyMiddlewares:
    """The middlewares of the proxies that have recently polled this server."""

    def __init__(self) -> None:
        #: By address, and by the project that the poll was limited to.
        self._polls: dict[tuple[str, str | None], _Poll] = {}

    def note(
        self, address: str, project: str | None, names: str, routes: Iterable[RouteView]
    ) -> None:
        """Record a proxy's poll: its comma-separated middleware `names`, and the routes sent."""
        defined = frozenset(with_provider(name.strip()) for name in names.split(","))
        unservable = (route for route in routes if _lacks_middleware(defined, route["middlewares"]))
        broken = frozenset(project_of(route["service"]) for route in unservable)
        self._polls.pop((address, project), None)
        self._polls[address, project] = _Poll(time.monotonic() + _KEPT_SECS, defined, broken)
        if len(self._polls) > _PROXIES_MAX:
            del self._polls[next(iter(self._polls))]

    def missing(self, project: str, middlewares: Sequence[str]) -> list[str]:
        """Return those of a route's middlewares that a proxy of its project lacks."""
        polls = self._polls_of(project)
        return [
            name
            for name in middlewares
            if any(_lacks_middleware(poll.defined, [name]) for poll in polls)
        ]

    def warnings(self, project: str, middlewares: Sequence[str]) -> list[str]:
        """Return the warnings that `apply` prints about a route's middlewares."""
        if missing := self.missing(project, middlewares):
            return [
                f"route.middlewares: the ingress does not define {', '.join(missing)}, so the route"
                " answers 503: correct the name, or have the ingress's operator add it"
            ]
        if middlewares and not self._polls_of(project):
            return [
                "route.middlewares: no ingress has said which middlewares it has; the route"
                " answers 503 if Traefik lacks one"
            ]
        return []

    def added_to(self, health: ClusterHealth, project: str | None) -> ClusterHealth:
        """Return the health of a project or of the cluster, with an alarm if a route is broken."""
        polls = self._polls_of(project)
        if any(poll.broken if project is None else project in poll.broken for poll in polls):
            alarm = "a route names a middleware that the ingress lacks: the list of routes shows it"
            return with_alarm(health, alarm)
        return health

    def _polls_of(self, project: str | None) -> list[_Poll]:
        now = time.monotonic()
        return [
            poll
            for (_, poll_project), poll in self._polls.items()
            if now < poll.until and (project is None or poll_project in (None, project))
        ]


def _lacks_middleware(defined: frozenset[str], middlewares: Iterable[str]) -> bool:
    """Whether a middleware of the file provider is missing. Other providers can't be checked."""
    names = map(with_provider, middlewares)
    return any(name.endswith(f"@{FILE_PROVIDER}") and name not in defined for name in names)

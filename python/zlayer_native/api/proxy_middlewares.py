"""The middlewares that proxies have, as they say when they poll for routes.

Traefik drops a route whose middleware it lacks, and only logs that. So the printed ingress sends
the names of its middlewares with each poll, and the servers say which are missing.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from zlayer_native.api.stale_proxies import with_alarm
from zlayer_native.model.generated.admin import ClusterHealth
from zlayer_native.model.generated.views import RouteView
from zlayer_native.model.scalars.projects import project_of
from zlayer_native.model.services.route import FILE_PROVIDER, with_provider

#: Seconds for which a poll counts. Traefik polls each second, and asks up to 7 servers in turn.
_KEPT_SECS = 30.0
#: Proxies that are remembered.
_PROXIES_MAX = 64


class _Poll(NamedTuple):
    until: float
    #: With their provider.
    defined: frozenset[str]
    #: The projects that have a route with a middleware that this proxy lacks.
    broken: frozenset[str]


class ProxyMiddlewares:
    """What the proxies that have lately polled this server have said of their middlewares."""

    def __init__(self) -> None:
        #: By address, and by the project that the poll was limited to.
        self._polls: dict[tuple[str, str | None], _Poll] = {}

    def note(
        self, address: str, project: str | None, names: str, routes: Iterable[RouteView]
    ) -> None:
        """Note a poll that has listed `names`, separated by commas, and that gets `routes`."""
        defined = frozenset(with_provider(name.strip()) for name in names.split(","))
        lacking = (one for one in routes if _lacks(defined, one["middlewares"]))
        broken = frozenset(project_of(one["service"]) for one in lacking)
        self._polls.pop((address, project), None)
        self._polls[address, project] = _Poll(time.monotonic() + _KEPT_SECS, defined, broken)
        if len(self._polls) > _PROXIES_MAX:
            del self._polls[next(iter(self._polls))]

    def missing(self, project: str, middlewares: Sequence[str]) -> list[str]:
        """Return those of a route's middlewares that a proxy of its project lacks."""
        polls = self._of(project)
        return [name for name in middlewares if any(_lacks(one.defined, [name]) for one in polls)]

    def warnings(self, project: str, middlewares: Sequence[str]) -> list[str]:
        """Return what `apply` says of a route's middlewares."""
        if missing := self.missing(project, middlewares):
            return [
                f"route.middlewares: the ingress does not define {', '.join(missing)}, so the route"
                " answers 503: correct the name, or have the ingress's operator add it"
            ]
        if middlewares and not self._of(project):
            return [
                "route.middlewares: no ingress has said which middlewares it has; the route"
                " answers 503 if Traefik lacks one"
            ]
        return []

    def added_to(self, health: ClusterHealth, project: str | None) -> ClusterHealth:
        """Return the health of a project or of the cluster, with an alarm if a route is broken."""
        polls = self._of(project)
        if any(one.broken if project is None else project in one.broken for one in polls):
            alarm = "a route names a middleware that the ingress lacks: the list of routes shows it"
            return with_alarm(health, alarm)
        return health

    def _of(self, project: str | None) -> list[_Poll]:
        now = time.monotonic()
        return [
            poll
            for (_, own), poll in self._polls.items()
            if now < poll.until and (project is None or own in (None, project))
        ]


def _lacks(defined: frozenset[str], middlewares: Iterable[str]) -> bool:
    """Nothing is known of the middlewares of other providers."""
    names = map(with_provider, middlewares)
    return any(name.endswith(f"@{FILE_PROVIDER}") and name not in defined for name in names)

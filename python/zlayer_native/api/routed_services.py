"""Watches the routed services while a proxy polls, so that each poll is served from memory."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Mapping

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.operations.feeds import services_of_core
from zlayer_native.errors import CoreStopped, NoLeader
from zlayer_native.library.discovery.service_watch import ServiceState, follow_services
from zlayer_native.model.generated.services import ServicesNews
from zlayer_native.model.generated.views import RouteView
from zlayer_native.system.supervision import spawn

#: Seconds for which the watch continues after the last poll.
_FOLLOW_SECS = 60.0
#: Seconds that a poll waits for the first listing.
_WAIT_SECS = 15.0


class RoutedServices:
    """One watch for the polls of all projects, replaced when the set of routed services changes."""

    def __init__(self, core: Server) -> None:
        self._core = core
        self._watch: _Watch | None = None

    async def read(self, core: Server) -> tuple[list[RouteView], Mapping[str, ServiceState]]:
        """Return the routes in the scope of `core`, and their services by qualified name.

        Raises:
            NoLeader: no server leads, or none has listed the services in time.
        """
        if self._watch is not None:
            # Before the barrier, so that the watch also survives while no server leads.
            self._watch.keep()
        await self._core.read_barrier()
        routes = parse(core.routes())["items"]
        if not routes:
            return [], {}
        others = [] if core.scope is None else parse(self._core.routes())["items"]
        watch = self._watch_of({route["service"] for route in (*routes, *others)})
        try:
            async with asyncio.timeout(_WAIT_SECS):
                await watch.is_listed.wait()
        except TimeoutError:
            raise NoLeader(f"no leader listed the services within {_WAIT_SECS:g} s") from None
        return routes, watch.services

    def _watch_of(self, names: set[str]) -> _Watch:
        if self._watch is not None:
            if self._watch.names == names and not self._watch.task.done():
                return self._watch
            self._watch.until = 0.0
        self._watch = _Watch(self._core, names)
        self._watch.task.add_done_callback(self._forget)
        return self._watch

    def _forget(self, task: object) -> None:
        if self._watch is not None and self._watch.task is task:
            self._watch = None


class _Watch:
    """Watches some services until the time `until`, and at least until they are listed."""

    def __init__(self, core: Server, names: set[str]) -> None:
        self._core = core
        self.names = names
        self.services: dict[str, ServiceState] = {}
        self.is_listed = asyncio.Event()
        self.keep()
        self.task = spawn(self._follow(), "zlayer-routes")

    def keep(self) -> None:
        self.until = time.monotonic() + _FOLLOW_SECS

    async def _follow(self) -> None:
        with contextlib.suppress(CoreStopped):
            async for service in follow_services(self._parts()):
                self.services[service.name] = service

    async def _parts(self) -> AsyncIterator[ServicesNews]:
        async for part in services_of_core(self._core, sorted(self.names), all_projects=True):
            yield part
            if not part["more"]:
                self.is_listed.set()
                if time.monotonic() > self.until:
                    return

"""Background tasks shared by all open dashboard pages. They start on demand and stop when idle."""

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator

from pydantic_core import to_json
from starlette.requests import Request

from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.history import History
from zlayer_native.api.dashboard.leader_list import JobList, ServiceList, wait_for
from zlayer_native.api.dashboard.node_index import NodeIndex
from zlayer_native.api.dashboard.shared_reads import SharedReads
from zlayer_native.api.dashboard.updates import (
    Changes,
    DashboardUpdate,
    FleetSummary,
    contains_changes,
)
from zlayer_native.api.messages.parsing import AcrossProjects
from zlayer_native.api.protocol import ApiOptions
from zlayer_native.api.security import access
from zlayer_native.api.server_origins import ServerOrigins
from zlayer_native.api.status import shown_status
from zlayer_native.errors import CoreStopped, ZLayerError
from zlayer_native.model.generated.admin import ClusterHealth
from zlayer_native.system.supervision import background_tasks, restarted, spawn

#: Minimum and maximum seconds between two updates.
_TICK_SECS, _QUIET_SECS = 0.5, 1.5
#: Seconds after the last request at which the indexes are dropped.
IDLE_SECS = 60.0
#: Seconds that the first summary waits for the services. It is short, so that pages load without a
#: leader.
_SERVICES_SECS = 0.5
#: Seconds between two requests for the cluster's health.
_HEALTH_SECS = 1.0


class LiveView:
    """Keeps the dashboard's indexes current, and publishes their changes, while they are in use.

    Attributes:
        core: the running core.
        nodes: index of the nodes; `refresh` it before use.
        services: index of the services.
        jobs: index of the jobs.
        reads: responses that many pages request at the same moment.
        task: keeps all this current, until `is_over`.
        is_over: whether the view has stopped; it is never restarted.
    """

    def __init__(self, core: Server, options: ApiOptions, origins: ServerOrigins) -> None:
        self.core, self._options, self._origins = core, options, origins
        self.nodes, self.services, self.jobs = NodeIndex(core), ServiceList(core), JobList(core)
        self.reads = SharedReads()
        self._changes = Changes(core, self.nodes, self.services)
        self._health: ClusterHealth | None = None
        self._has_health = asyncio.Event()
        self.is_over = False
        self._used_at = time.monotonic()
        #: The newest update as JSON, its sequence number, and an event that is set by the next
        #: update.
        self._update = b""
        self._number = 0
        self._next = asyncio.Event()
        self.task = spawn(self._run(), "zlayer-dashboard")

    def keep(self) -> None:
        """Mark the view as in use."""
        self._used_at = time.monotonic()

    async def wait_for_services(self) -> None:
        """Wait briefly for the first listing of services and the first cluster health report."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_SERVICES_SECS):
                await self.services.was_tried.wait()
                await self._has_health.wait()

    def summary(self) -> FleetSummary:
        """Return a summary of the cluster."""
        members = self.core.members()["items"]
        return {
            "now_ms": int(self.core.cluster_time_s() * 1000),
            "mode": self._options.mode,
            "status": shown_status(self.core),
            "health": self._health,
            "servers": {
                "total": len(members) or 1,
                "voters": sum(member["voter"] for member in members),
            },
            "services": self.services.counts,
            "services_stale": self.services.is_stale,
            "other_urls": self._origins.others(),
        }

    async def first_update(self) -> DashboardUpdate:
        """Return the update that a stream begins with."""
        if not (self._number or self.is_over):
            await self._next.wait()
        return self._changes.reset(self.summary())

    async def updates(self) -> AsyncGenerator[bytes]:
        """Yield updates as JSON until the server stops. A reader that missed one gets a reset."""
        seen = None
        while not self.is_over:
            self.keep()
            if seen == self._number:
                await self._next.wait()
                continue
            is_next = seen == self._number - 1
            update = self._update if is_next else to_json(await self.first_update())
            seen = self._number
            yield update

    async def _run(self) -> None:
        loops = self.services.list_forever(), self.services.note_changes(), self.jobs.list_forever()
        try:
            async with background_tasks(*loops, self._poll_health()):
                try:
                    with contextlib.suppress(CoreStopped):
                        await self._publish()
                finally:
                    # Set before any await, so that no new request uses this view.
                    self.is_over = True
        finally:
            self._next.set()

    @restarted("the dashboard's health")
    async def _poll_health(self) -> None:
        while True:
            try:
                health = await self.core.admin_request({"health": {}})
                self._health = self._options.with_proxy_alarms(health, self.core.scope)
            except ZLayerError:  # The core is stopping, or is overloaded.
                self._health = None
            self._has_health.set()
            await asyncio.sleep(_HEALTH_SECS)

    async def _publish(self) -> None:
        await self.nodes.refresh()
        await self.wait_for_services()
        stopping, sent_at = self._options.stopping, 0.0
        while not stopping.is_set() and time.monotonic() - self._used_at < IDLE_SECS:
            await self.nodes.refresh()
            update = self._changes.take(self.summary(), jobs=bool(self.jobs.take_changed()))
            if contains_changes(update) or time.monotonic() - sent_at >= _QUIET_SECS:
                self._update, sent_at = to_json(update), time.monotonic()
                self._number += 1
                waiting, self._next = self._next, asyncio.Event()
                waiting.set()
            await wait_for(stopping, _TICK_SECS)


class Dashboard:
    """Starts a `LiveView` for each project that is being viewed.

    Attributes:
        history: figures over time; the server runs its `record`.
    """

    def __init__(self, core: Server, options: ApiOptions, origins: ServerOrigins) -> None:
        self._core, self._options, self._origins = core, options, origins
        self._views: dict[str | None, LiveView] = {}
        self.history = History(core)

    def view(self, project: str | None = None) -> LiveView:
        """Return the running view of a project or of the cluster, and mark it as in use."""
        view = self._views.get(project)
        if view is None or view.is_over:
            core = self._core.within(project)
            view = self._views[project] = LiveView(core, self._options, self._origins)
            view.task.add_done_callback(self._drop_stopped_views)
        view.keep()
        return view

    def _drop_stopped_views(self, _: object) -> None:
        self._views = {name: view for name, view in self._views.items() if not view.is_over}


def view_of(request: Request) -> LiveView:
    """Return the live view of the request's project, or of the cluster if it names no project."""
    dashboard: Dashboard = request.app.state.dashboard
    return dashboard.view(access.explicit_project(request))


def view_for_listing(request: Request, query: AcrossProjects) -> LiveView:
    """Return the view for a list of services or jobs, which by default covers only `default`."""
    dashboard: Dashboard = request.app.state.dashboard
    if access.lists_all(request, query) or access.core(request).project_count() == 1:
        return view_of(request)
    return dashboard.view(access.project(request))

"""Handlers of `/api/v1/dashboard` for the whole cluster: summary, stream and history."""

import asyncio
import contextlib

from starlette.requests import Request
from starlette.types import Send

from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.history import HistoryColumns
from zlayer_native.api.dashboard.live_view import Dashboard, view_of
from zlayer_native.api.dashboard.updates import DashboardUpdate, FleetSummary
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.routes.events import Events, EventStream, accepts_stream, send_chunk
from zlayer_native.api.security import access


class DashboardHandlers:
    """Handlers of the data that every page of the dashboard shows."""

    def __init__(self, core: Server, dashboard: Dashboard, stopping: asyncio.Event) -> None:
        self._dashboard = dashboard
        # These streams have their own limit, so forgotten tabs can't lock out `zlayerd events -f`.
        self._streams = Events(core, stopping)

    async def summary(self, request: Request) -> Json[FleetSummary]:
        """Get the cluster status and service counts by health, for one project or for all."""
        view = view_of(request)
        await view.wait_for_services()
        return Json(view.summary())

    async def stream(self, request: Request) -> Json[DashboardUpdate] | EventStream:
        """Get cluster updates, as a stream if the caller accepts one.

        Each message has `event: update` and a `DashboardUpdate` as `data`. There are at most two
        per second, and at least one every two seconds. Streams do not resume: each starts with a
        reset. A caller that does not accept a stream gets only that first update.
        """
        if accepts_stream(request):
            return self._streams.new_stream(lambda send: self._send_updates(request, send))
        return Json(await view_of(request).first_update())

    async def _send_updates(self, request: Request, send: Send) -> None:
        async with contextlib.aclosing(view_of(request).updates()) as updates:
            async for update in updates:
                await send_chunk(send, b"event: update\ndata: %b\n\n" % update)

    async def history(self, request: Request) -> Json[HistoryColumns]:
        """Get key metrics for the last hour, or since this server started if that is shorter.

        With a project, only its replicas and tasks are counted.
        """
        return Json(self._dashboard.history.columns(access.explicit_project(request)))

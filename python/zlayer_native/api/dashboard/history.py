"""The last hour of a few figures, for charts. Each server keeps its own, in memory."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from typing import TypedDict, cast

from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.leader_list import LIST_SECS, pages_of
from zlayer_native.api.dashboard.service_health import ServiceCounts, counts_of
from zlayer_native.api.status import shown_status
from zlayer_native.errors import ZLayerError
from zlayer_native.supervision import restarted
from zlayer_native.time_limits import time_limit

STEP_SECS, POINTS_MAX = 10, 360
#: Feature level from which there are projects.
_PROJECTS_LEVEL = 5


class HistoryColumns(TypedDict):
    """Metrics over time, oldest first. Each list is as long as `at_ms`; null means unknown."""

    step_ms: int
    at_ms: list[int]
    #: Number of ready nodes; `suspect`, `unreachable` and `draining` count those states.
    ready: list[int]
    suspect: list[int]
    unreachable: list[int]
    draining: list[int]
    #: Heartbeats per second; null while this server was not the leader.
    beats_per_second: list[int | None]
    commit_p99_us: list[int]
    fsync_p99_us: list[int]
    replicas_ready: list[int | None]
    replicas_wanted: list[int | None]


_COLUMNS = tuple(HistoryColumns.__annotations__)[1:]


class History:
    """Samples the cluster's status, whether or not a page is open."""

    def __init__(self, core: Server) -> None:
        self._core = core
        self._points: deque[tuple[int | None, ...]] = deque(maxlen=POINTS_MAX)

    @restarted("the dashboard's history")
    async def record(self) -> None:
        """Add a point at every step."""
        while True:
            await asyncio.sleep(STEP_SECS)
            await self.sample()

    async def sample(self) -> None:
        """Add a point."""
        services: ServiceCounts | None = None
        # Below that level the leader may refuse the question.
        is_new = shown_status(self._core)["feature_level"]["level"] >= _PROJECTS_LEVEL
        with contextlib.suppress(ZLayerError, TimeoutError):  # Without a leader there is a gap.
            async with time_limit(LIST_SECS):
                pages = pages_of(self._core, "services", all_projects=is_new)
                services = counts_of([one async for page in pages for one in page["items"]])
        status = shown_status(self._core)
        nodes, log = status["workers"], status["log"]
        point = {
            "at_ms": int(self._core.cluster_time_s() * 1000),
            "ready": nodes["Ready"],
            "suspect": nodes["Suspect"],
            "unreachable": nodes["Unreachable"],
            "draining": nodes["Draining"],
            "beats_per_second": status["beats_per_second"],
            "commit_p99_us": log["commit_p99_us"],
            "fsync_p99_us": log["fsync_p99_us"],
            "replicas_ready": services["replicas_ready"] if services else None,
            "replicas_wanted": services["replicas_wanted"] if services else None,
        }
        self._points.append(tuple(point[name] for name in _COLUMNS))

    def columns(self) -> HistoryColumns:
        """Return all points."""
        found = {name: [point[at] for point in self._points] for at, name in enumerate(_COLUMNS)}
        return cast("HistoryColumns", {"step_ms": STEP_SECS * 1000, **found})

"""The last hour of a few figures, for charts. Each server keeps its own, in memory."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from typing import TypedDict, cast

from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.leader_list import LIST_SECS, pages_of
from zlayer_native.api.status import shown_status
from zlayer_native.errors import ZLayerError
from zlayer_native.model.scalars.projects import project_of
from zlayer_native.model.views.verdicts import ready_of
from zlayer_native.system.supervision import restarted
from zlayer_native.system.time_limits import time_limit

STEP_SECS, POINTS_MAX = 10, 360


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


#: The columns of the whole cluster. The last two are left out, because they are kept by project.
_COLUMNS = tuple(HistoryColumns.__annotations__)[1:-2]

#: Ready and wanted replicas by project; None for the whole cluster.
_Replicas = dict[str | None, tuple[int, int]]


class History:
    """Samples the cluster's status, whether or not a page is open."""

    def __init__(self, core: Server) -> None:
        self._core = core
        self._points: deque[tuple[int | None, ...]] = deque(maxlen=POINTS_MAX)
        self._replicas: deque[_Replicas | None] = deque(maxlen=POINTS_MAX)

    @restarted("the dashboard's history")
    async def record(self) -> None:
        """Take a sample every `STEP_SECS`."""
        while True:
            await asyncio.sleep(STEP_SECS)
            await self.sample()

    async def sample(self) -> None:
        """Take one sample."""
        replicas = None
        with contextlib.suppress(ZLayerError, TimeoutError):  # Without a leader there is a gap.
            async with time_limit(LIST_SECS):
                replicas = await self._count_replicas()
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
        }
        self._points.append(tuple(point[name] for name in _COLUMNS))
        # Equal consecutive samples share their memory, because there may be 1,000 projects.
        is_same = self._replicas and self._replicas[-1] == replicas
        self._replicas.append(self._replicas[-1] if is_same else replicas)

    async def _count_replicas(self) -> _Replicas:
        totals: _Replicas = {}
        async for page in pages_of(self._core, "services", all_projects=True):
            for service in (service for service in page["items"] if service["intent"] == "run"):
                for scope in (None, project_of(service["name"])):
                    ready, wanted = totals.get(scope, (0, 0))
                    totals[scope] = ready + ready_of(service), wanted + service["wanted"]
        return totals

    def columns(self, project: str | None = None) -> HistoryColumns:
        """Return all points, with the replicas of one project or of all."""
        columns = {
            name: [point[index] for point in self._points] for index, name in enumerate(_COLUMNS)
        }
        replicas = [
            (None, None) if totals is None else totals.get(project, (0, 0))
            for totals in self._replicas
        ]
        columns["replicas_ready"] = [ready for ready, _ in replicas]
        columns["replicas_wanted"] = [wanted for _, wanted in replicas]
        return cast("HistoryColumns", {"step_ms": STEP_SECS * 1000, **columns})

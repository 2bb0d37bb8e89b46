"""The last hour of cluster metrics, for the dashboard's charts. Each server keeps its own."""

import asyncio
import contextlib
from collections import deque
from collections.abc import Awaitable
from typing import cast

from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.leader_list import LIST_SECS, pages_of
from zlayer_native.api.dashboard.load import (
    LOAD_COLUMNS,
    LoadColumns,
    cluster_load,
    node_loads,
    sample_of,
)
from zlayer_native.api.dashboard.node_history import NodeHistory
from zlayer_native.api.status import shown_status
from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.cluster_load import ClusterLoad
from zlayer_native.model.scalars.projects import project_of
from zlayer_native.model.views.verdicts import ready_of
from zlayer_native.system.supervision import restarted

STEP_SECS, POINTS_MAX = 10, 360


class HistoryColumns(LoadColumns):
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
    tasks_running: list[int | None]
    #: Tasks of unfinished runs that have yet to start.
    tasks_waiting: list[int | None]


#: The columns that come from this server's own status.
_STATUS_COLUMNS = (
    "at_ms",
    "ready",
    "suspect",
    "unreachable",
    "draining",
    "beats_per_second",
    "commit_p99_us",
    "fsync_p99_us",
)

#: A pair of counts, such as ready and wanted replicas, by project. The key None has the cluster's
#: totals.
_CountsByProject = dict[str | None, tuple[int, int]]


class _ProjectHistory:
    """The history of a pair of counts, such as ready and wanted replicas, for each project."""

    def __init__(self, *names: str) -> None:
        self._names = names
        self._samples: deque[_CountsByProject | None] = deque(maxlen=POINTS_MAX)

    def add(self, sample: _CountsByProject | None) -> None:
        # Equal consecutive samples share their memory, because there may be 1,000 projects.
        is_same = self._samples and self._samples[-1] == sample
        self._samples.append(self._samples[-1] if is_same else sample)

    def columns(self, project: str | None) -> dict[str, list[int | None]]:
        pairs = [
            None if sample is None else sample.get(project, (0, 0)) for sample in self._samples
        ]
        return {
            name: [pair[index] if pair else None for pair in pairs]
            for index, name in enumerate(self._names)
        }


class History:
    """Samples the cluster's status and load, whether or not a page is open.

    Attributes:
        nodes: the samples of single nodes.
    """

    def __init__(self, core: Server) -> None:
        self._core = core
        self.nodes = NodeHistory(core, POINTS_MAX)
        self._points: deque[tuple[int | None, ...]] = deque(maxlen=POINTS_MAX)
        self._replicas = _ProjectHistory("replicas_ready", "replicas_wanted")
        self._tasks = _ProjectHistory("tasks_running", "tasks_waiting")

    @restarted("the dashboard's history")
    async def record(self) -> None:
        """Take a sample every `STEP_SECS`."""
        while True:
            await asyncio.sleep(STEP_SECS)
            await self.sample()

    async def sample(self) -> None:
        """Take one sample."""
        node_ids = self.nodes.choose_nodes()
        replicas = await _read_or_none(self._count_replicas())
        load = await _read_or_none(cluster_load(self._core))
        loads_of_nodes = await _read_or_none(node_loads(self._core, node_ids)) if load else None
        status, at_ms = shown_status(self._core), int(self._core.cluster_time_s() * 1000)
        nodes, log = status["workers"], status["log"]
        point = {
            "at_ms": at_ms,
            "ready": nodes["Ready"],
            "suspect": nodes["Suspect"],
            "unreachable": nodes["Unreachable"],
            "draining": nodes["Draining"],
            "beats_per_second": status["beats_per_second"],
            "commit_p99_us": log["commit_p99_us"],
            "fsync_p99_us": log["fsync_p99_us"],
        }
        resources = sample_of(load["resources"] if load else None)
        self._points.append((*(point[name] for name in _STATUS_COLUMNS), *resources))
        self._replicas.add(replicas)
        self._tasks.add(_count_tasks(load) if load else None)
        self.nodes.add(at_ms, node_ids, loads_of_nodes or ())

    async def _count_replicas(self) -> _CountsByProject:
        totals: _CountsByProject = {}
        async for page in pages_of(self._core, "services", all_projects=True):
            for service in (service for service in page["items"] if service["intent"] == "run"):
                _add_to_totals(
                    totals, project_of(service["name"]), ready_of(service), service["wanted"]
                )
        return totals

    def columns(self, project: str | None = None) -> HistoryColumns:
        """Return all points, with the replicas and tasks of one project or of all."""
        names = *_STATUS_COLUMNS, *LOAD_COLUMNS
        columns = {
            name: [point[index] for point in self._points] for index, name in enumerate(names)
        }
        columns |= self._replicas.columns(project) | self._tasks.columns(project)
        return cast("HistoryColumns", {"step_ms": STEP_SECS * 1000, **columns})


async def _read_or_none[T](read: Awaitable[T]) -> T | None:
    """Return the leader's response, or None if no leader responds in time."""
    with contextlib.suppress(ZLayerError, TimeoutError):
        async with asyncio.timeout(LIST_SECS):
            return await read
    return None


def _count_tasks(load: ClusterLoad) -> _CountsByProject:
    totals: _CountsByProject = {}
    for project, tasks in load["tasks"].items():
        _add_to_totals(totals, project, tasks["running"], tasks["waiting"])
    return totals


def _add_to_totals(totals: _CountsByProject, project: str, first: int, second: int) -> None:
    for scope in (None, project):
        before = totals.get(scope, (0, 0))
        totals[scope] = before[0] + first, before[1] + second

"""Asks workers for the current resource usage of replicas and tasks."""

import asyncio
import contextlib
from collections.abc import Iterator, Sequence
from typing import TypedDict, cast

from zlayer_native.client.following.read_backend import Backend, Shown, code_of
from zlayer_native.errors import InvalidRequest, ServiceNotFound, ZLayerError
from zlayer_native.model.scalars import units
lazy from zlayer_native.client.generated.documents import JobShown, LaneView, ReplicaView

#: Maximum number of services and running jobs, and of nodes, in one request.
WORKLOADS_MAX, NODES_MAX = 500, 500
_PAGE, _ASKED_MAX, _ANSWER_SECS = 1000, 32, 10.0


class ReplicaUsage(TypedDict):
    """What a replica or a task uses now."""

    #: Service and slot, or job and task, such as `web.3`.
    name: str
    node: str
    node_id: int
    #: Cores in use; null if it is not known.
    cpu: float | None
    #: Sum of the resident memory of its processes; null if it is not known.
    memory_bytes: int | None
    #: Cores that it has reserved.
    asked_cpu: float
    #: Memory that it has reserved.
    asked_memory_bytes: int
    #: GPUs that it holds.
    gpus: float
    #: Why its usage is not known; otherwise empty.
    detail: str


class _Measured(TypedDict):
    """A worker's response."""

    #: Cores and bytes of memory, by the replica's fence.
    usage: dict[str, tuple[float | None, int | None]]


async def measure(
    backend: Backend, names: Sequence[str], *, all_projects: bool = False
) -> list[ReplicaUsage]:
    """Return the usage of the replicas of these services and jobs, or of all, by name.

    Raises:
        InvalidRequest: there are too many.
    """
    by_node: dict[int, dict[str, ReplicaUsage]] = {}
    for workload in await _workloads(backend, names, all_projects):
        for view in _running_replicas(workload):
            by_node.setdefault(view["node_id"], {})[str(view["fence"])] = _row(workload, view)
    _check_count(len(by_node), NODES_MAX, "nodes")
    room = asyncio.Semaphore(_ASKED_MAX)

    async def ask(node_id: int, rows: dict[str, ReplicaUsage]) -> None:
        detail = "not running"
        used = {}
        try:
            async with room, asyncio.timeout(_ANSWER_SECS):
                with await backend.open_stream(node_id, "usage", "") as stream:
                    used = cast("_Measured", (await stream.receive())[0])["usage"]
        except (ZLayerError, TimeoutError) as error:
            detail = str(error) or "its worker did not answer"
        for fence, row in rows.items():
            row["cpu"], row["memory_bytes"] = used.get(fence, (None, None))
            row["detail"] = "" if fence in used else detail

    await asyncio.gather(*(ask(node_id, rows) for node_id, rows in by_node.items()))
    rows = [row for rows in by_node.values() for row in rows.values()]
    return sorted(
        rows, key=lambda row: (row["name"].rpartition(".")[0], len(row["name"]), row["name"])
    )


def _running_replicas(workload: Shown) -> Sequence[ReplicaView | LaneView]:
    """Return the replicas of a service, or those replicas of a job that are running a task."""
    if "lanes" not in workload:
        return workload["replicas"]
    lanes = cast("JobShown", workload)["lanes"]
    return [lane for lane in lanes if lane["state"] is not None and lane["task"] is not None]


async def _busy_names(backend: Backend, all_projects: bool) -> tuple[list[str], list[str]]:
    """Return the names of the services that have replicas, and of the jobs with active runs."""
    services: list[str] = []
    after = ""
    while page := await backend.listing("services", after, _PAGE, all_projects=all_projects):
        services += [service["name"] for service in page if service["running"]]
        after = page[-1]["name"]
    jobs: list[str] = []
    after = ""
    while job_page := await backend.listing("jobs", after, _PAGE, all_projects=all_projects):
        jobs += [job["name"] for job in job_page if job["active_runs"]]
        after = job_page[-1]["name"]
    return services, jobs


async def _workloads(backend: Backend, names: Sequence[str], all_projects: bool) -> list[Shown]:
    if names:
        services = jobs = [*dict.fromkeys(names)]
    else:
        services, jobs = await _busy_names(backend, all_projects)
    _check_count(len({*services, *jobs}), WORKLOADS_MAX, "services and jobs")
    workloads: list[Shown] = []
    for name in services:
        with _ignore_not_found():
            workloads.append(await backend.show("services", name))
    for name in jobs:
        with _ignore_not_found():
            workloads.append(job := await backend.show("jobs", name))
            older_runs = [run["run"] for run in job["runs"][1:] if run["running"]]
            workloads += [await backend.show("jobs", name, run=run) for run in older_runs]
    if missing := set(names) - {workload["name"] for workload in workloads}:
        raise ServiceNotFound(
            f"there is no service or job {min(missing)}", code="service_not_found"
        )
    return workloads


@contextlib.contextmanager
def _ignore_not_found() -> Iterator[None]:
    """Ignore that a service or job, or its project, does not exist."""
    try:
        yield
    except ZLayerError as error:
        if not code_of(error).endswith("_not_found"):
            raise


def _check_count(count: int, most: int, subject: str) -> None:
    if count > most:
        message = (
            f"at most {most} {subject} can be asked at once, got {count}:"
            " name fewer services or jobs"
        )
        raise InvalidRequest(message, code="invalid")


def _row(workload: Shown, view: ReplicaView | LaneView) -> ReplicaUsage:
    requested = workload["spec"]["resources"]
    cpu, memory = requested["cpu"], units.byte_count(requested["memory"])
    gpus = requested["devices"].get("gpu", 0)
    run = cast("JobShown", workload)["run"] if "run" in workload else None
    # Prefer the run's own resources, because the job's spec may be of a later version.
    if run and (of_run := run.get("resources")):
        cpu = of_run["cpu_millicores"] / 1000
        memory = of_run["memory_bytes"]
        gpus = of_run["devices"].get("gpu", 0) / 1000
    return {
        "name": f"{workload['name']}.{view.get('task', view['slot'])}",
        "node": view["node_name"],
        "node_id": view["node_id"],
        "cpu": None,
        "memory_bytes": None,
        "asked_cpu": cpu,
        "asked_memory_bytes": memory,
        "gpus": gpus,
        "detail": "",
    }

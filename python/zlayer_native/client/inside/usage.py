"""What replicas and tasks use now, beside what they asked for. Their workers are asked."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TypedDict

from zlayer_native.client.following.backend import Backend, Document, Kind, code_of
from zlayer_native.errors import InvalidRequest, ServiceNotFound, ZLayerError
from zlayer_native.model.scalars import units
from zlayer_native.system.time_limits import time_limit

#: Most services and running jobs of one request, and most nodes.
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


async def measure(
    backend: Backend, names: Sequence[str], *, all_projects: bool = False
) -> list[ReplicaUsage]:
    """Return the usage of the replicas of these services and jobs, or of all, by name.

    Raises:
        InvalidRequest: there are too many.
    """
    by_node: dict[int, dict[str, ReplicaUsage]] = {}
    for found in await _workloads(backend, names, all_projects):
        for view in found.get("replicas") or found.get("lanes", ()):
            if view["state"] is not None and view.get("task", 0) is not None:
                row = _row(found, view)
                by_node.setdefault(view["node_id"], {})[str(view["fence"])] = row
    _check_count(len(by_node), NODES_MAX, "nodes")
    room = asyncio.Semaphore(_ASKED_MAX)

    async def ask(node_id: int, rows: dict[str, ReplicaUsage]) -> None:
        detail, used = "not running", {}
        try:
            async with room, time_limit(_ANSWER_SECS):
                with await backend.open_stream(node_id, "usage", "") as stream:
                    used = (await stream.receive())[0]["usage"]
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


async def _workloads(backend: Backend, names: Sequence[str], all_projects: bool) -> list[Document]:
    wanted: list[tuple[Kind, str]] = []
    busy: dict[Kind, str] = {"services": "running", "jobs": "active_runs"}
    for kind, is_busy in busy.items():
        wanted += [(kind, name) for name in dict.fromkeys(names)]
        after = ""
        while not names and (
            page := await backend.listing(kind, after, _PAGE, all_projects=all_projects)
        ):
            wanted += [(kind, one["name"]) for one in page if one[is_busy]]
            after = page[-1]["name"]
    _check_count(len({name for _, name in wanted}), WORKLOADS_MAX, "services and jobs")
    found = []
    for kind, name in wanted:
        try:
            found.append(shown := await backend.show(kind, name))
            others = [run["run"] for run in shown.get("runs", ())[1:] if run["running"]]
            found += [await backend.show(kind, name, run=run) for run in others]
        except ZLayerError as error:
            if not code_of(error).endswith("_not_found"):
                raise
    if missing := set(names) - {one["name"] for one in found}:
        raise ServiceNotFound(
            f"there is no service or job {min(missing)}", code="service_not_found"
        )
    return found


def _check_count(count: int, most: int, what: str) -> None:
    if count > most:
        why = (
            f"at most {most} {what} can be asked at once, got {count}: name fewer services or jobs"
        )
        raise InvalidRequest(why, code="invalid")


def _row(workload: Document, view: Document) -> ReplicaUsage:
    asked = workload["spec"]["resources"]
    cpu, memory = asked["cpu"], units.byte_count(asked["memory"])
    gpus = asked["devices"].get("gpu", 0)
    if own := (workload.get("run") or {}).get("resources"):  # The spec may be a later one.
        cpu, memory = own["cpu_millicores"] / 1000, own["memory_bytes"]
        gpus = own["devices"].get("gpu", 0) / 1000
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

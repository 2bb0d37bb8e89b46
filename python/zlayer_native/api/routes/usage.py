"""Handlers of `/api/v1/usage` and `/metrics/usage`."""

import asyncio
from collections.abc import Sequence
from typing import Any, TypedDict

from pydantic import Field
from starlette.requests import Request

from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import fields, parsing, prometheus
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.operations.local_backend import LocalBackend
from zlayer_native.api.routes.overview import Metrics
from zlayer_native.api.security import access
from zlayer_native.client.inside.usage import ReplicaUsage, measure

#: The field and the meaning of each metric.
_METRICS = {
    "cpu_cores": ("cpu", "cores that a replica or task uses"),
    "memory_bytes": ("memory_bytes", "resident memory of the processes of a replica or task"),
    "reserved_cpu_cores": ("asked_cpu", "cores that a replica or task has reserved"),
    "reserved_memory_bytes": ("asked_memory_bytes", "memory that a replica or task has reserved"),
    "gpus": ("gpus", "GPUs that a replica or task holds"),
}


class UsageParameters(parsing.Parameters):
    """Query parameters that select the services and jobs to measure."""

    #: Only these services and jobs.
    name: list[fields.Name] = Field(default_factory=list)


class UsageListed(UsageParameters, parsing.AcrossProjects):
    """Query parameters that select the services, jobs and projects to measure."""


class UsageAnswer(TypedDict):
    """The replicas and running tasks, sorted by name."""

    items: list[ReplicaUsage]


class Usages(Handlers):
    """Handlers of the resource usage of replicas."""

    async def index(self, request: Request, query: UsageListed) -> Json[UsageAnswer]:
        """Get the CPU and memory that replicas and tasks use now, as their workers measure it."""
        if (is_all := access.lists_all(request, query)) and query.name:
            raise parsing.invalid_field("all_projects", "can't be combined with name")
        backend = LocalBackend(access.core(request))
        return Json({"items": await measure(backend, query.name, all_projects=is_all)})

    async def metrics(self, request: Request, query: UsageParameters) -> Metrics:
        """Get the usage of a project's replicas and tasks in the Prometheus text format.

        Each request asks their workers, and every server gives the same series: scrape only one.
        """
        rows = await measure(LocalBackend(access.core(request)), query.name)
        families = usage_families(rows, access.project(request))
        return Metrics(await asyncio.to_thread(prometheus.exposition, families, of_process=False))


def usage_families(rows: Sequence[Any], project: str = "") -> list[prometheus.Metric]:
    """Convert usage to metrics. A slot's old and new replica on the same node are summed."""
    families = []
    for name, (key, text) in _METRICS.items():
        sums: dict[tuple[str, ...], float] = {}
        for row in (row for row in rows if row[key] is not None):
            labels = (*row["name"].rsplit(".", 1), row["node"], project)
            sums[labels] = sums.get(labels, 0) + row[key]
        series = ((*labels, total) for labels, total in sums.items())
        families.append(
            prometheus.family(f"replica_{name}", text, ["name", "index", "node", "project"], series)
        )
    return families

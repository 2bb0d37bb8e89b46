"""The queue series of `/metrics`: what projects reserve, and the demand that fits on no node."""

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

from zlayer_native._bridge.calls import Administers
from zlayer_native.api.messages import prometheus
from zlayer_native.errors import ZLayerError
from zlayer_native.model.jobs.queue import amounts

_UNITS = "cores, bytes of memory or devices"
#: Name and text of the metric for each field of a project's totals.
_RESOURCES = {
    "held": ("project_reserved", f"{_UNITS} that a project has reserved"),
    "quota": ("project_quota", f"{_UNITS} that a project may reserve"),
    "unplaced": ("unplaced_demand", f"{_UNITS} that wait for a node, within the project's quota"),
}


async def read_queue_metrics(core: Administers, *, is_leader: bool) -> list[prometheus.Metric]:
    """Return the queue metrics if this server leads and can read the queue."""
    if is_leader:
        with contextlib.suppress(ZLayerError):
            view = await core.admin_request({"queue": {}})
            return [*project_families(view["projects"], [*view["capacity"]["devices"]])]
    return [*project_families([], [])]


def project_families(
    projects: Sequence[Any], devices: Sequence[str]
) -> Iterator[prometheus.Metric]:
    """Yield each project's queue metrics. Absent demand is reported as 0, for autoscalers."""
    zeros = dict.fromkeys(("gpu", *devices), 0.0)
    for key, (name, text) in _RESOURCES.items():
        known = {} if key == "quota" else zeros
        series = (
            (totals["project"], *amount)
            for totals in projects
            for amount in (known | amounts(totals[key], keeps_zero=True)).items()
        )
        yield prometheus.family(name, text, ["project", "resource"], series)
    counts = ((totals["project"], totals["unplaced_count"]) for totals in projects)
    text = "tasks and replicas that wait for a node, within the project's quota"
    yield prometheus.family("unplaced_tasks", text, ["project"], counts)

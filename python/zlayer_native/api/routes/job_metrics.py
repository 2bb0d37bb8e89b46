"""What `/metrics` tells of jobs. The label is `job_name`, since Prometheus has its own `job`."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import cast

from zlayer_native._bridge.calls import Administers
from zlayer_native._bridge.generated.jobs import JobSummary
from zlayer_native.api import prometheus
from zlayer_native.api.routes import health_metrics
from zlayer_native.errors import ZLayerError
from zlayer_native.operations.jobs import list_jobs

#: Jobs that are read for one scrape. Chosen: each has up to 14 series, and a scrape has 10 s.
JOBS_MAX = 10_000
_TASK_STATES = ("pending", "running", "succeeded", "failed")


async def read_job_metrics(core: Administers, *, is_leader: bool) -> list[prometheus.Metric]:
    """Describe the jobs if this server leads: the others would only repeat its numbers."""
    if not is_leader:
        return [*of_jobs([], is_complete=None)]
    # It may just have lost the leadership, or stop: the other metrics are given all the same.
    with contextlib.suppress(ZLayerError):
        jobs = await list_jobs(core, JOBS_MAX)
        return [*of_jobs(jobs[:JOBS_MAX], is_complete=len(jobs) <= JOBS_MAX)]
    return [*of_jobs([], is_complete=False)]


def of_jobs(jobs: Sequence[JobSummary], *, is_complete: bool | None) -> Iterator[prometheus.Metric]:
    """Convert jobs. A temporary one has no series of its own, since its name is used only once.

    Args:
        jobs: the jobs.
        is_complete: whether these are all of them; None at a server that does not report any.
    """
    runs = prometheus.CounterMetricFamily(
        "zlayer_job_runs", "runs of a job, by result", labels=["job_name", "result"]
    )
    tasks = prometheus.GaugeMetricFamily(
        "zlayer_job_tasks", "tasks of a job's newest run, by state", labels=["job_name", "state"]
    )
    failed, success, missed, due = (
        prometheus.GaugeMetricFamily(f"zlayer_job_{name}", text, labels=["job_name"])
        for name, text in (
            ("last_run_failed", "1 if the run of a job that ended last has failed"),
            ("last_success_seconds", "when a run of a job last succeeded, Unix time"),
            ("last_missed_seconds", "when a scheduled run of a job was last missed, Unix time"),
            ("next_run_seconds", "when the next scheduled run of a job is due, Unix time"),
        )
    )
    declared = [job for job in jobs if not job["temporary"]]
    for job in declared:
        name = job["name"]
        for result, count in cast("Mapping[str, int]", job["totals"]).items():
            runs.add_metric([name, result], count)
        for state in _TASK_STATES if job["run"] else ():
            tasks.add_metric([name, state], cast("Mapping[str, int]", job["run"])[state])
        failed.add_metric([name], job["last_result"] == "failed")
        times = (job["last_success_ms"], job["last_missed_ms"], job["next_run_ms"])
        for family, at_ms in zip((success, missed, due), times, strict=True):
            if at_ms is not None:
                family.add_metric([name], at_ms / 1000)
    yield from (runs, tasks, failed, success, missed, due)
    yield health_metrics.of_each("job", "job_name", declared)
    yield from _of_all(jobs, is_complete)


def _of_all(jobs: Sequence[JobSummary], is_complete: bool | None) -> Iterator[prometheus.Metric]:
    tasks = prometheus.GaugeMetricFamily(
        "zlayer_tasks", "unfinished tasks of the newest runs of all jobs", labels=["state"]
    )
    if is_complete is not None:
        active = [run for job in jobs if (run := job["run"]) and run["ended_ms"] is None]
        tasks.add_metric(["pending"], sum(run["pending"] for run in active))
        tasks.add_metric(["running"], sum(run["running"] for run in active))
        text = "1 if every job is counted in this answer, 0 if some are left out"
        yield prometheus.GaugeMetricFamily("zlayer_job_series_complete", text, value=is_complete)
    yield tasks

"""The job series of `/metrics`. Their label is `job_name`, since Prometheus has its own `job`."""

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

from zlayer_native._bridge.calls import Administers
from zlayer_native.api.messages import prometheus
from zlayer_native.api.operations.jobs import list_jobs
from zlayer_native.api.routes import health_metrics
from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.jobs import JobSummary

#: Maximum number of jobs in one scrape. Each has up to 17 series, and a scrape has 10 s.
JOBS_MAX = 10_000
_TASK_STATES = ("pending", "running", "succeeded", "failed")
#: Help texts of a job's timestamp metrics, by field name without the suffix `_ms`.
_TIMESTAMP_METRICS = {
    "last_success": "when a run of a job last succeeded, Unix time",
    "last_missed": "when a scheduled run of a job was last missed, Unix time",
    "next_run": "when the next scheduled run of a job is due, Unix time",
}
#: Resource usage of attempts: each metric's field, its divisor and its description.
_USAGE_METRICS = {
    "cpu_seconds": ("cpu_ms", 1000, "CPU time"),
    "busy_seconds": ("busy_ms", 1000, "run time"),
    "peak_memory_bytes": ("peak_bytes", 1, "peak resident memory of the largest process"),
}


async def read_job_metrics(core: Administers, *, is_leader: bool) -> list[prometheus.Metric]:
    """Return the job metrics if this server leads. Followers would only duplicate them."""
    if not is_leader:
        return [*job_families([], is_complete=None)]
    # The server may have just lost leadership, or be stopping. Other metrics are still served.
    with contextlib.suppress(ZLayerError):
        jobs = await list_jobs(core, JOBS_MAX)
        return [*job_families(jobs[:JOBS_MAX], is_complete=len(jobs) <= JOBS_MAX)]
    return [*job_families([], is_complete=False)]


def job_families(
    jobs: Sequence[JobSummary], *, is_complete: bool | None
) -> Iterator[prometheus.Metric]:
    """Yield the metrics of jobs. Temporary jobs get no series, since their names never recur.

    Args:
        jobs: the jobs.
        is_complete: whether these are all jobs; None on a server that reports no jobs.
    """
    declared: list[Any] = [job for job in jobs if not job["temporary"]]
    runs = ((job["name"], *total) for job in declared for total in job["totals"].items())
    text = "runs of a job, by result"
    yield prometheus.family("job_runs_total", text, ["job_name", "result"], runs)
    newest = {job["name"]: job["run"] for job in declared if job["run"]}
    tasks = ((name, state, run[state]) for name, run in newest.items() for state in _TASK_STATES)
    text = "tasks of a job's newest run, by state"
    yield prometheus.family("job_tasks", text, ["job_name", "state"], tasks)
    used = {name: run | run["usage"] for name, run in newest.items() if run.get("usage")}
    for metric, (key, unit, what) in _USAGE_METRICS.items():
        series = ((name, run[key] / unit) for name, run in used.items())
        text = f"{what}, of the ended attempts of a job's newest run"
        yield prometheus.family(f"job_{metric}", text, ["job_name"], series)
    failed = ((job["name"], job["last_result"] == "failed") for job in declared)
    text = "1 if the run of a job that ended last has failed"
    yield prometheus.family("job_last_run_failed", text, ["job_name"], failed)
    for name, text in _TIMESTAMP_METRICS.items():
        times = ((job["name"], (ms := job[f"{name}_ms"]) and ms / 1000) for job in declared)
        yield prometheus.family(f"job_{name}_seconds", text, ["job_name"], times)
    yield health_metrics.health_family("job", "job_name", declared)

    text = "1 if every job is counted in this answer, 0 if some are left out"
    yield from prometheus.single("job_series_complete", text, is_complete)
    active: list[Any] = [run for job in jobs if (run := job["run"]) and run["ended_ms"] is None]
    states = () if is_complete is None else ("pending", "running")
    sums = ((state, sum(run[state] for run in active)) for state in states)
    text = "unfinished tasks of the newest runs of all jobs"
    yield prometheus.family("tasks", text, ["state"], sums)

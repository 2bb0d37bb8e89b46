"""Requests that change the selected jobs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paths import workload_path
from zlayer_native.client.slurm.commands.notation import ranges
from zlayer_native.client.slurm.commands.rows import Job, Row
from zlayer_native.errors import Refused, Unreachable, ZLayerError

#: Ranges of tasks in one request, which keeps their list below the API's 4,000 characters.
_RANGES_MAX = 250


def change_each(rows: Iterable[Row], change: Callable[[Job, list[Row]], None]) -> None:
    """Call `change` for each job with its rows. If one fails, go on, and then raise `Refused`.

    Waiting jobs come first, the newest first, so that none starts because another has ended.
    """
    by_job: dict[Job, list[Row]] = {}
    for row in rows:
        by_job.setdefault(row.job, []).append(row)
    problems = []
    for job in sorted(by_job, key=lambda job: (bool(job.run["running"]), -int(job.number))):
        try:
            change(job, by_job[job])
        except Unreachable:
            raise
        except ZLayerError as error:
            problems.append(f"job {job.number}: {error}")
    if problems:
        raise Refused("\n".join(problems), code="failed")


def post(api: Api, job: Job, verb: str, rows: Sequence[Row] = (), **body: object) -> None:
    """Apply a verb of the API to the array's tasks in `rows`; without any, to the whole job."""
    path = f"{workload_path('jobs', job.number)}/{verb}"
    if not (listed := ranges(sorted(task for row in rows for task in row.tasks))):
        api.post(path, body)
    for at in reversed(range(0, len(listed), _RANGES_MAX)):
        api.post(path, {**body, "tasks": ",".join(listed[at : at + _RANGES_MAX])})

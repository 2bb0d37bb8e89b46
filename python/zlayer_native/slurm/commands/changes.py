"""Requests that change the selected jobs."""

from collections.abc import Callable, Iterable, Sequence

from zlayer_native.errors import Refused, Unreachable, ZLayerError
from zlayer_native.slurm.commands.notation import ranges
from zlayer_native.slurm.commands.rows import Job, Row
lazy from zlayer_native.client.generated.documents import RunToCancel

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


def task_batches(rows: Sequence[Row]) -> list[RunToCancel]:
    """Return request bodies that select the array tasks in `rows`, or else the whole job."""
    if not (listed := ranges(sorted(task for row in rows for task in row.tasks))):
        return [{}]
    starts = reversed(range(0, len(listed), _RANGES_MAX))
    return [{"tasks": ",".join(listed[start : start + _RANGES_MAX])} for start in starts]

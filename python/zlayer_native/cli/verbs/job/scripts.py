"""What tables add for the job of a batch script: its name, and Slurm's array indices."""

import itertools
import re

from zlayer_native.client.following.read_backend import run_of
from zlayer_native.model.jobs import runs, task_ranges
from zlayer_native.model.scalars.projects import local_name
lazy from zlayer_native.client.generated.documents import FailureView, JobShown, JobSummary

_RANGE = re.compile(r"([0-9]{1,10})(?:-([0-9]{1,10})(?::([1-9][0-9]{0,9}))?)?")
#: Failed tasks whose indices are looked up; the others are only counted.
_NAMED_MAX = 1000


def script_name(job: JobSummary) -> str | None:
    """Return the name that `sbatch` has given a job; None for other jobs."""
    is_script = job["temporary"] and job["run"] and local_name(job["name"]).isdecimal()
    return run_of(job).get("note", {}).get("message") if is_script else None


class ArrayIndices:
    """Slurm's index of each task of a job; false unless the job is a script's array."""

    def __init__(self, job: JobShown) -> None:
        declared = job.get("spec", {}).get("env", {}).get("SBATCH_JOB_ARRAY", "")
        parts = map(_RANGE.fullmatch, declared.partition("%")[0].split(","))
        self._ranges = [
            range(int(part[1]), int(part[2] or part[1]) + 1, int(part[3] or 1))
            for part in parts
            if part
        ]
        if not job["run"] or sum(map(len, self._ranges)) != job["run"]["count"]:
            self._ranges = []

    def __bool__(self) -> bool:
        return bool(self._ranges)

    def of(self, task: int) -> int:
        """Return the index of a task."""
        for indices in self._ranges:
            if task < len(indices):
                return indices[task]
            task -= len(indices)
        raise IndexError(task)

    def of_failure(self, failure: FailureView) -> str:
        """Format the indices of the tasks that failed for one cause, such as `3,7-9`."""
        tasks = (task for first, last in failure["tasks"] for task in range(first, last + 1))
        indices = map(self.of, itertools.islice(tasks, _NAMED_MAX))
        return runs.ranges_text(task_ranges.as_ranges(indices), failure["count"])

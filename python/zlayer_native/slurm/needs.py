"""A script's dependencies, as the `needs` and the `serial_group` of its job."""

from collections.abc import Mapping

from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
from zlayer_native.model.jobs.task_selection import only_text
from zlayer_native.slurm import values
from zlayer_native.slurm.arguments import Given
from zlayer_native.slurm.facts import Fact, read_facts
from zlayer_native.slurm.request import Request
lazy from zlayer_native.client.generated.documents import Job

#: `SLURM_JOB_ID` of an array's task is its job's number times this, plus its index.
_TASK_ID_FACTOR = 10**7


def needs(api: Api, request: Request) -> Job:
    """Translate `--dependency` into the dependency keys of a job declaration.

    If any outcome is accepted, a missing job counts as ended, and the request gets a note.

    Raises:
        ConfigError: a job or a task does not exist.
    """
    ends: dict[str, values.End] = {}
    indices: dict[str, list[str]] = {}  # An empty index means the whole job.
    jobs = _Jobs(api)
    for job_id, end in request.dependencies.ends.items():
        given = request.given["dependency"]
        name, _, index = job_id.partition("_")
        if not index and int(name) >= _TASK_ID_FACTOR and jobs[name] is None:
            array, position = map(str, divmod(int(name), _TASK_ID_FACTOR))
            if "array" in (jobs[array] or ()):
                name, index = array, position
        if jobs[name] is None:
            if end != "any":
                raise given.error(f"there is no job {name}, or it has expired; leave it out")
            request.notes.append(given.about(f": there is no job {name}, so it counts as ended"))
        elif ends.setdefault(name, end) != end:
            raise given.error(f"use one kind of dependency for all tasks of job {name}")
        else:
            indices.setdefault(name, []).append(index)
    tasks = {
        name: _tasks(request.given["dependency"], name, jobs[name] or {}, wanted)
        for name, wanted in indices.items()
        if all(wanted)
    }
    keys: Job = {"needs": [*ends]} if ends else {}
    for name, end in ends.items():
        if end != "success":
            keys.setdefault("needs_end", {})[name] = end
    if tasks:
        keys["needs_tasks"] = tasks
    if request.dependencies.is_singleton and request.name:
        keys["serial_group"] = request.name
    return keys


class _Jobs(dict[str, Mapping[Fact, str] | None]):
    """Caches the `sbatch` metadata of each job by name; None if there is no such job."""

    def __init__(self, api: Api) -> None:
        self._api = api

    def __missing__(self, name: str) -> Mapping[Fact, str] | None:
        try:
            job = self._api.jobs_show(name, max_lanes=0)
            self[name] = None if job["removing"] else read_facts(job["spec"].get("env", {}))
        except ApiError as error:
            if error.code != "job_not_found":
                raise
            self[name] = None
        return self[name]


def _tasks(given: Given, name: str, facts: Mapping[Fact, str], indices: list[str]) -> str:
    """Return the numbers of the tasks that have these indices."""
    if "array" not in facts:
        raise given.error(f"job {name} has no array indices; name the whole job")
    array = values.array(given._replace(value=facts["array"]))
    wanted = {*map(int, indices)}
    tasks = {index: task for task, index in enumerate(array.indices()) if index in wanted}
    if missing := wanted - tasks.keys():
        raise given.error(f"job {name} has no task with the index {min(missing)}")
    return only_text(tasks.values())

"""Conversion of a declared job to the core's `Spec` and back.

A key that `Job` adds to `Workload` is the field of the spec's `job` with the same name, or with
`_ms` after it if it is a duration. The core leaves newer fields out while they have their default,
and the file's form does the same.
"""

from collections.abc import Iterator, Mapping
from typing import Any, cast

from zlayer_native.model.generated.spec import JobSpec, Spec
from zlayer_native.model.jobs import task_ranges
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.scalars import units
from zlayer_native.model.services.spec import declaration_of, shared_spec
from zlayer_native.model.workload.defaults import default_of
from zlayer_native.model.workload.workload import Workload


def _fields() -> Iterator[tuple[str, str]]:
    """Yield each job key with its spec field, except `backoff`, which the spec has as `restart`."""
    for key in Job.model_fields.keys() - Workload.model_fields.keys() - {"backoff"}:
        yield key, f"{key}_ms" if f"{key}_ms" in JobSpec.__annotations__ else key


def job_to_spec(job: Job) -> Spec:
    """Return the spec of a declared job."""
    declared = job.model_dump(mode="json")
    job_fields: dict[str, Any] = {}
    for key, field in _fields():
        default_value = Job.model_fields[key].get_default(call_default_factory=True)
        if field in default_of("job") or getattr(job, key) != default_value:
            value = declared[key]
            job_fields[field] = value if field == key else value and units.milliseconds(value)
    if schedule := job_fields["schedule"]:
        schedule["catch_up_ms"] = units.milliseconds(schedule.pop("catch_up"))
    for name, tasks in job.needs_tasks.items():
        job_fields["needs_tasks"][name] = task_ranges.parse_ranges(tasks)
    spec = shared_spec(job, {**declared, "restart": declared["backoff"]})
    return cast("Spec", {**spec, "job": job_fields})


def job_declaration_of(name: str, spec: Spec) -> dict[str, Any]:
    """Return a job in the job file's form, with every default."""
    declared = declaration_of(name, None, spec)
    job_fields = cast("Mapping[str, Any]", spec)["job"]
    for key, field in _fields():
        if field in job_fields:
            is_same = field == key or job_fields[field] is None
            declared[key] = job_fields[field] if is_same else units.duration_text(job_fields[field])
    if schedule := declared["schedule"]:
        declared["schedule"] = schedule = dict(schedule)
        schedule["catch_up"] = units.duration_text(schedule.pop("catch_up_ms"))
    if needed := job_fields.get("needs_tasks"):
        declared["needs_tasks"] = {job: task_ranges.format_ranges(needed[job]) for job in needed}
    declared["backoff"] = {
        key: declared["restart"][key] for key in ("delay", "factor", "max_delay")
    }
    return {key: declared[key] for key in Job.model_fields if key in declared}

"""Jobs as the core shows them: every name is that of a job whose one run has failed."""

from typing import Any

from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.spec import job_to_spec

RUN = {
    **{"run": 1, "version": 1, "state": "failed", "by": "admin", "scheduled_ms": None},
    **{"created_ms": 1000, "started_ms": 1100, "ended_ms": 4100, "left_ms": None, "message": None},
    **{"count": 4, "succeeded": 3, "failed": 1, "running": 0, "pending": 0, "retried": 0},
}
FAILURE = {
    **{"end": {"exit": 3}, "text": "exit code 3", "count": 1, "tasks": [[2, 2]]},
    "example": {"task": 2, "attempt": 1, "node_id": 1000, "node_name": "w00"},
}


def job_summary(name: str) -> dict[str, Any]:
    """A job with every field that the core gives in a list."""
    return {
        **{"name": name, "revision": 7, "version": 1, "count": 4, "gang": False, "priority": 0},
        **{"temporary": False, "removing": False, "schedule": None, "next_run_ms": None},
        **{"last_missed_ms": None, "last_success_ms": None, "last_result": "failed"},
        "totals": {"succeeded": 0, "failed": 1, "cancelled": 0, "missed": 0, "skipped": 0},
        "active_runs": 0,
        "run": RUN,
    }


def job_view(name: str) -> dict[str, Any]:
    """A job with every field that the core gives of one."""
    return {
        **job_summary(name),
        **{"runs": [RUN], "failures": [FAILURE], "lanes": [], "strip": "SSFS", "task": None},
        **{"reasons": [], "nodes": [], "spec": job_to_spec(Job(name=name, exec=["a"], count=4))},
    }


def is_about_jobs(request: dict[str, Any]) -> bool:
    verb = request.get("change_service", {}).get("verb")
    if isinstance(verb, dict):
        return "job" in verb or "job" in verb.get("apply", {}).get("spec", {})
    return bool(request.keys() & {"job", "jobs", "queue", "usage"})


def job_answer(request: dict[str, Any]) -> dict[str, Any]:
    if "queue" in request:
        none = {"cpu_millicores": 0, "memory_bytes": 0, "devices": {}}
        totals = {"projects": [], "capacity": none, "held": none, "waiting": 0}
        return {"items": [], "total": 0, "now_ms": 1, **totals}
    if "usage" in request:
        return {"items": [], "since_ms": 0, "until_ms": 1}
    if "jobs" in request:
        return {"items": [], "revision": 7}
    if "job" in request:
        return job_view(request["job"]["name"])
    name = request["change_service"]["name"]
    changed = {"name": name, "revision": 8, "version": 1, "is_new": False, "run": 1}
    return {**changed, "reasons": [], "notes": []}

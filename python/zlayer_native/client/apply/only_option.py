"""Decides which jobs the option `only` (run only some tasks) applies to, if there are several."""

from collections.abc import Sequence

from zlayer_native.client.apply.parts import Part
from zlayer_native.errors import InvalidRequest
from zlayer_native.model.jobs.task_selection import FAILED


def limit_to_tasks(parts: Sequence[Part], only: str) -> list[Part]:
    """Set `only` on the jobs that it applies to; return those, and the jobs downstream of them.

    Other jobs are left out: with a shared artifact, a fix would run all their tasks again.

    Args:
        parts: in the order of their needs, each with `current`.
        only: as from `only_text`.

    Raises:
        InvalidRequest: `only` matches none of the jobs, or its indexes fit more than one.
    """
    meant = [part.name for part in parts if len(parts) == 1 or _is_selected_by(part, only)]
    if only == FAILED and not meant:
        raise InvalidRequest("only: none of these jobs has failed tasks", code="invalid")
    if only != FAILED and len(meant) != 1:
        arrays = f"{', '.join(meant[:10])} all have" if meant else "none of these jobs has"
        message = f"only: {arrays} run several tasks: apply a file with just the job that you mean"
        raise InvalidRequest(message, code="invalid")
    chosen: dict[str, Part] = {}
    for part in parts:
        if chosen.keys() & part.workload.needs:
            chosen[part.name] = part
        elif part.name in meant:
            chosen[part.name], part.only = part, only
    if left := [part.name for part in parts if part.name not in chosen]:
        more = f" and {len(left) - 10} more" * (len(left) > 10)
        chosen[meant[0]].warnings.append(f"not applied, and not run: {', '.join(left[:10])}{more}")
    return [*chosen.values()]


def _is_selected_by(part: Part, only: str) -> bool:
    if not (run := part.current_job and part.current_job["run"]):
        return False
    if only != FAILED:
        return run["count"] > 1
    has_begun = run["started_ms"] or run["succeeded"]
    return bool(run["failed"] or (has_begun and run["state"] == "cancelled"))

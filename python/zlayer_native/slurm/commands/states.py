"""Slurm's job states."""

from collections.abc import Iterable

from zlayer_native.errors import ConfigError
from zlayer_native.slurm.arguments import quoted
lazy from zlayer_native.client.generated.documents import TaskRow

#: Each state's abbreviation. Those after CONFIGURING never occur here, but filters may name them.
SHORT = {
    "COMPLETING": "CG", "PENDING": "PD", "RUNNING": "R", "COMPLETED": "CD", "CANCELLED": "CA",
    "FAILED": "F", "TIMEOUT": "TO", "OUT_OF_MEMORY": "OOM", "PREEMPTED": "PR", "CONFIGURING": "CF",
    "BOOT_FAIL": "BF", "DEADLINE": "DL", "NODE_FAIL": "NF", "REQUEUED": "RQ", "RESIZING": "RS",
    "REVOKED": "RV", "SPECIAL_EXIT": "SE", "STOPPED": "ST", "SUSPENDED": "S",
    "REQUEUE_FED": "RF", "REQUEUE_HOLD": "RH", "RESV_DEL_HOLD": "RD", "SIGNALING": "SI",
    "STAGE_OUT": "SO",
}  # fmt: skip
UNFINISHED = frozenset({"PENDING", "CONFIGURING", "RUNNING", "COMPLETING"})
_OF_ENDS = {"timed_out": "TIMEOUT", "out_of_memory": "OUT_OF_MEMORY", "cancelled": "CANCELLED"}
_REASONS = {"FAILED": "NonZeroExitCode", "TIMEOUT": "TimeLimit", "OUT_OF_MEMORY": "OutOfMemory"}


def state_of(tasks: TaskRow) -> str:
    """Return the state of a range of tasks in the API's list of jobs."""
    if tasks["state"] == "failed":
        return _OF_ENDS.get(str(tasks.get("end")), "FAILED")
    if tasks["state"] == "running" and tasks.get("stopping"):
        return "COMPLETING"
    if tasks["state"] == "running" and _is_held_up(tasks):
        return "CONFIGURING"
    return "COMPLETED" if tasks["state"] == "succeeded" else str(tasks["state"]).upper()


def _is_held_up(tasks: TaskRow) -> bool:
    """Whether a task has its node, but is being prepared there, or can't start."""
    state = tasks.get("lane_state")
    return state in ("fetching", "installing") or (
        state in ("starting", "failed") and "detail" in tasks
    )


def reason_of(tasks: TaskRow, state: str) -> str:
    """Return the reason of tasks that have got a node."""
    if state == "CONFIGURING":
        return tasks.get("detail") or str(tasks.get("lane_state"))
    if state in UNFINISHED and tasks.get("lane_state") == "unknown":
        return "no contact with its node"
    if state == "RUNNING" and tasks.get("lane_state") != "healthy":
        return tasks.get("detail", "None")
    if isinstance(end := tasks.get("end"), dict) and "not_started" in end:
        return "JobLaunchFailure"
    return _REASONS.get(state, "None")


def read_states(names: Iterable[str]) -> frozenset[str]:
    """Read long or short names of states, or `all`. RUNNING includes CONFIGURING."""
    states: set[str] = set()
    for name in names:
        named = {state for state, short in SHORT.items() if name.upper() in (state, short, "ALL")}
        if not named:
            known = ", ".join(SHORT)
            raise ConfigError(f"{quoted(name)} is not a job state; expected all, or one of {known}")
        states |= named
    return frozenset(states | {"CONFIGURING"} if "RUNNING" in states else states)

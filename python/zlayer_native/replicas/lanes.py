"""Replicas of jobs. Each is a lane: it is prepared once, and the guard runs its tasks in turn.

Nothing here runs once per task. The guard is handed ranges, and reports ranges.
"""

import functools
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from zlayer_native.model.scalars.projects import local_name
from zlayer_native.model.workload.variables import fill, script_like_positions, script_positions
from zlayer_native.replicas.isolation.faults import Faults
from zlayer_native.replicas.isolation.operations import Operations
lazy from zlayer_native.model.generated.session import AssignedLane, NewReplica, TaskOutcome
lazy from zlayer_native.replicas.guard import GuardClient

#: Placeholders that the guard fills in for each task. They can't clash with users' text, which
#: never contains NUL.
_INDEX_MARK, _ATTEMPT_MARK = "\0index\0", "\0attempt\0"
_INPUT_MARK = "\0input\0"
_RESTARTS_MARK = "\0restarts\0"
#: The variable in which the preparation passes the path of the file with the tasks' inputs. It is
#: moved into the guard's specification, so tasks don't see it.
INPUTS_FILE = "ZLAYER_INPUTS_FILE"


def task_variables(replica: NewReplica) -> dict[str, str]:
    """Return the variables of a lane's tasks; none for the replica of a service."""
    lane, job = replica.get("lane"), replica["spec"].get("job")
    if lane is None or job is None:
        return {}
    variables = {
        "JOB_NAME": local_name(replica["service"]),
        "JOB_RUN": str(lane["run"]),
        "TASK_INDEX": _INDEX_MARK,
        "TASK_COUNT": str(job["count"]),
        "TASK_ATTEMPT": _ATTEMPT_MARK,
    }
    if job.get("each"):
        variables["TASK_INPUT"] = _INPUT_MARK
    if gang := lane.get("gang"):
        variables |= {
            "RANK": str(gang["rank"]),
            "WORLD_SIZE": str(job["count"]),
            "NODE_RANK": str(gang["node_rank"]),
            "NNODES": str(gang["node_count"]),
            "LOCAL_RANK": str(gang["local_rank"]),
            "LOCAL_WORLD_SIZE": str(gang["local_count"]),
            "MASTER_ADDR": gang["master_addr"],
            "MASTER_PORT": str(gang["master_port"]),
        }
    return variables


def restart_variables(replica: NewReplica) -> dict[str, str]:
    """Return `TASK_RESTARTS` for a job's replica."""
    return {} if replica.get("lane") is None else {"TASK_RESTARTS": _RESTARTS_MARK}


def keeps_changes(replica: NewReplica) -> bool:
    """Return whether a task's changes to its image outlive its container.

    That costs a new folder and a round trip per task, so an array only does it if its files are
    stored.
    """
    job = replica["spec"].get("job") or {}
    return any(map(job.get, ("outputs", "checkpoint", "gang"))) or job.get("count") == 1


def filled_command(
    words: Sequence[str], env: Mapping[str, str], *, strict: bool = False
) -> list[str]:
    """Substitute variables in a command.

    A task's input is not substituted into the text of a script, where it would run as code.
    `strict` is that of `fill`. It never applies to a script, which has its own syntax.
    """
    safe = {name: value for name, value in env.items() if _INPUT_MARK not in value}
    scripts, script_like = script_positions(words), script_like_positions(words)
    return [
        fill(word, safe if index in scripts else env, strict=strict and index not in script_like)
        for index, word in enumerate(words)
    ]


def is_any_awaited(assigned: Sequence[AssignedLane], outcomes: Sequence[TaskOutcome]) -> bool:
    """Return whether the cluster has yet to record one of these outcomes."""
    ranges = {lane["fence"]: lane["lane"]["tasks"] for lane in assigned}
    return any(
        tasks["seq"] < outcome["seq"] + outcome["count"]
        and outcome["seq"] < tasks["seq"] + tasks["count"]
        for outcome in outcomes
        for tasks in ranges.get(outcome["fence"], ())
    )


class Lanes:
    """Passes tasks to the guard's lanes, and collects their outcomes."""

    def __init__(
        self, faults: Faults | None = None, wake: Callable[[], None] = lambda: None
    ) -> None:
        self._faults = faults or Faults()
        self._operations = Operations(self._faults, wake)
        #: The tasks that were last sent to the current guard for each lane, by fence.
        self._handed: dict[int, AssignedLane] = {}
        #: The last outcomes of lanes whose guard has ended, by fence.
        self._left: dict[int, list[Any]] = {}

    async def hand(
        self,
        guard: GuardClient | None,
        states: Mapping[int, Mapping[str, Any]],
        assigned: Sequence[AssignedLane],
    ) -> None:
        """Send the guard each lane whose tasks have changed. This also acknowledges outcomes."""
        wanted = {entry["fence"]: entry for entry in assigned}
        self._left = {fence: left for fence, left in self._left.items() if fence in wanted}
        self._handed = {fence: entry for fence, entry in self._handed.items() if fence in wanted}
        if guard is None:
            return
        for fence, lane in wanted.items():
            if fence in states and lane != self._handed.get(fence):
                hand = functools.partial(self._hand, guard, states[fence]["replica"], lane)
                self._operations.begin(fence, "handing it tasks", hand)
        await self._operations.settle()

    def outcomes(self, states: Mapping[int, Mapping[str, Any]]) -> list[TaskOutcome]:
        """Return the outcomes that the cluster has not acknowledged."""
        pending: list[Any] = [
            {**outcome, "fence": fence}
            for fence, outcomes in (self._left | self._guard_outcomes(states)).items()
            for outcome in outcomes
        ]
        return pending

    def outlive_guard(self, states: Mapping[int, Mapping[str, Any]]) -> None:
        """Keep the outcomes of a guard that has ended: the worker's last report needs them."""
        self._left |= self._guard_outcomes(states)
        self._handed.clear()

    async def _hand(self, guard: GuardClient, name: str, assigned: AssignedLane) -> None:
        lane = assigned["lane"]
        handed = {
            "ranges": lane["tasks"],
            "next_seq": lane["next_seq"],
            "recall_below": lane["recall_below"],
        }
        if lane.get("kill"):
            await guard.stop(name, assigned["fence"], timeout_ms=0)
        await guard.hand_tasks(name, assigned["fence"], handed)
        self._handed[assigned["fence"]] = assigned

    def _guard_outcomes(self, states: Mapping[int, Mapping[str, Any]]) -> dict[int, list[Any]]:
        return {fence: state["outcomes"] for fence, state in states.items() if "outcomes" in state}

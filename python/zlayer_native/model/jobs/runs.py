"""Describes the state of a run, as text and as an exit code."""

from collections.abc import Mapping, Sequence
from typing import Any

from zlayer_native.model.jobs import task_ranges
lazy from zlayer_native.model.generated.jobs import AvoidedNode, FailureView, RunSummary

#: Maximum milliseconds that one request waits for a job to change, as in the core.
WAIT_MS_MAX = 10_000
#: Maximum lanes (replicas of a job) whose output is read concurrently. A service's replicas have
#: the same limit.
LANES_MAX = 100
#: Seconds between reads of a busy job's progress. A person could not follow faster updates.
_PROGRESS_SECS = 0.1

#: The usual exit codes: 124 as from `timeout`, 137 as a shell reports SIGKILL, and 127 as a shell
#: reports a missing program.
_EXIT_CODES = {"timed_out": 124, "out_of_memory": 137, "not_started": 127}
#: Maximum ranges of tasks that a message names.
_RANGES_MAX = 8


def has_ended(run: RunSummary | None) -> bool:
    """Whether there is a run, and it is over."""
    return run is not None and run["ended_ms"] is not None


def pause(run: RunSummary | None) -> float:
    """Return the seconds to wait before reading a run's state again.

    An active run with several tasks changes with every task, so reads of it are spaced out.
    """
    is_busy = run is not None and not has_ended(run) and run["count"] > 1
    return _PROGRESS_SECS if is_busy else 0


def counts(run: RunSummary) -> str:
    """Describe the tasks of a run, such as `30 of 40 done, 1 failed, 8 running`."""
    parts = [f"{run['succeeded']} of {run['count']} done"]
    others = {"failed": run["failed"], "running": run["running"]}
    parts += [f"{count} {state}" for state, count in others.items() if count]
    return ", ".join(parts)


def progress(run: RunSummary) -> str:
    """Describe a run: its state, its tasks, and why it waits or gave up."""
    reason = f": {run['message']}" if run["message"] else ""
    return f"run {run['run']} {run['state']}, {counts(run)}{reason}"


def ranges_text(ranges: Sequence[Sequence[int]], count: int) -> str:
    """Format the first ranges of `count` tasks, such as `3,7-9 and 20 more`."""
    shown = ranges[:_RANGES_MAX]
    text = task_ranges.format_ranges(shown)
    more = count - sum(last - first + 1 for first, last in shown)
    return f"{text} and {more} more" if more else text


def failure_text(failure: FailureView) -> str:
    """Describe the tasks that failed for one cause, such as `tasks 3,7-9: exit code 1`."""
    noun = "task" if failure["count"] == 1 else "tasks"
    return f"{noun} {ranges_text(failure['tasks'], failure['count'])}: {failure['text']}"


def avoided_texts(run: RunSummary | None, avoided: Sequence[AvoidedNode]) -> list[str]:
    """Describe which nodes a run avoids, and why."""
    verb = "was" if has_ended(run) else "is"
    return [
        f"node {node['node_name'] or node['node_id']} {verb} avoided: {node['text']}"
        for node in avoided
    ]


def exit_code(end: str | Mapping[str, Any]) -> int:
    """Return the code that a shell would give for a task that ended like this."""
    if isinstance(end, str):
        return 0 if end == "succeeded" else _EXIT_CODES.get(end, 1)
    ((how, value),) = end.items()
    if how == "exit":
        return int(value) & 0xFF or 1
    return 128 + int(value) if how == "signal" else _EXIT_CODES.get(how, 1)

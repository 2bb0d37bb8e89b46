"""Reads the output of a run's tasks from all of its lanes (replicas), merged by time."""

import functools
import time
from typing import cast

from zlayer_native.api.operations.logs.cursors import Cursor, Cursors
from zlayer_native.api.operations.logs.replica_output import ReplicaOutput
from zlayer_native.api.operations.logs.service_output import read_part
from zlayer_native.errors import InvalidRequest
from zlayer_native.model.jobs.runs import LANES_MAX, has_ended
from zlayer_native.model.output import missing_logs
from zlayer_native.model.output.lines import Output
from zlayer_native.model.output.run_part import Position, RunOutput
from zlayer_native.system.backoff import backoff
lazy from zlayer_native._bridge.calls import Administers
lazy from zlayer_native.model.generated.jobs import JobView, LaneView
lazy from zlayer_native.model.generated.services import FormerReplica

#: Initial and maximum milliseconds between two reads of idle logs. The end of a task is noticed
#: sooner, because it changes the job.
_PERIOD_MS_MIN, _PERIOD_MS_MAX = 20, 250

#: Number of lanes that the core remembers for a run.
_REMEMBERED_MAX = 1_000


async def read_run_output(core: Administers, name: str, position: Position) -> RunOutput:
    """Read the next batch of output from a run's tasks.

    With `wait_ms` it waits that long for output, or for a revision above `after_revision`.

    Raises:
        JobNotFound: there is no such job.
        InvalidRequest: it has no such run or task, or too many lanes to read without `batch`.
    """
    deadline = time.monotonic() + position.get("wait_ms", 0) / 1000
    seen_revision, wait_ms = position.get("after_revision", 0), 0
    cursors = position.get("cursors", "")
    periods_ms = backoff(_PERIOD_MS_MIN, _PERIOD_MS_MAX)
    while True:
        job = await core.admin_request(
            {
                "job": {
                    "name": name,
                    "run": position.get("run"),
                    "task": position.get("task"),
                    "why": False,
                    "after_revision": seen_revision,
                    "wait_ms": wait_ms,
                }
            }
        )
        part = await read_lanes(core, job, position, Cursors.parse(cursors))
        left_ms = int((deadline - time.monotonic()) * 1000)
        is_news = part["items"] or job["revision"] != seen_revision or has_ended(job["run"])
        if is_news or left_ms <= 0:
            return part
        cursors = part["cursors"]
        wait_ms = min(next(periods_ms), left_ms)


async def read_lanes(
    core: Administers, job: JobView, position: Position, before: Cursors
) -> RunOutput:
    """Read the next batch of output from a job's lanes (its replicas), without waiting."""
    name, lanes = job["name"], job["lanes"]
    if "batch" in position:
        lanes = lanes[position["batch"] * LANES_MAX :][:LANES_MAX]
    elif len(lanes) > LANES_MAX:
        raise InvalidRequest(
            f"the run of {name} has {len(lanes)} output streams, and at most {LANES_MAX} can be"
            " followed at once: choose a task, or read the output without following it",
            code="too_many_lanes",
        )
    after = Cursors({lane["fence"]: before.by_fence.get(lane["fence"], Cursor()) for lane in lanes})
    since_ms, task = position.get("since_ms", 0), position.get("task")
    run, brief = job["run"], position.get("brief", False)
    age_ms = time.time() * 1000 - (run["created_ms"] if run else 0)
    keep_ms = job["spec"]["logs"]["keep_stopped_ms"]
    has_run = run is not None and run["state"] == "succeeded" and len(job["lanes"]) == 1
    output_of = functools.partial(
        ReplicaOutput,
        since_ms=since_ms,
        task=task,
        # A lane that could not start has no log.
        may_lack_log=age_ms < keep_ms and not has_run,
        why_gone=missing_logs.lane_reason(age_ms, keep_ms),
        is_over=has_ended(run),
        with_bytes=run is not None and run["count"] == 1 and not brief,
        is_raw=position.get("raw", False) and not brief,
    )
    outputs = [
        output_of(core, name, _as_replica(name, lane), cursor)
        for lane, cursor in zip(lanes, after.by_fence.values(), strict=True)
    ]
    part = await read_part(outputs, after, brief=brief)
    if not position.get("batch") and _has_forgotten_lanes(job):
        _report_forgotten(part, name)
    return {
        **part,
        "run": job["run"],
        "revision": job["revision"],
        "more": any(output.has_more for output in outputs),
        "batches": -(-len(job["lanes"]) // LANES_MAX),
    }


def _has_forgotten_lanes(job: JobView) -> bool:
    """Whether the cluster has forgotten some of the lanes whose output is requested."""
    if (task := job["task"]) is not None:
        return task["state"] in ("succeeded", "failed") and not job["lanes"]
    is_all_there = job["run"] is None or (job["gang"] and job["run"]["count"] == len(job["lanes"]))
    return (
        not is_all_there and sum(lane["state"] is None for lane in job["lanes"]) >= _REMEMBERED_MAX
    )


def _report_forgotten(part: Output, name: str) -> None:
    text = f"only the output of a run's last {_REMEMBERED_MAX} lanes can be found"
    part["errors"].append({"replica": name, "node_name": "", "text": text})
    part["replicas"].append(
        {"fence": 0, "position": 0, "end": None, "ended": True, "failed": True, "gap": True}
    )


def _as_replica(name: str, lane: LaneView) -> FormerReplica:
    """Convert a lane to the replica that `ReplicaOutput` takes; only a live one has `state`."""
    replica = {**lane, "name": name, "version": 0}
    if lane["state"] is None:
        del replica["state"]
    return cast("FormerReplica", replica)

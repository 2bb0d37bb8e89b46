"""Output of a run's tasks: the next part of all its lanes, merged by time."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, cast

from zlayer_native.errors import InvalidRequest
from zlayer_native.jobs.output_part import Position, RunOutput
from zlayer_native.jobs.runs import LANES_MAX, has_ended
from zlayer_native.services.cursors import Cursor, Cursors
from zlayer_native.services.output import read_part
from zlayer_native.services.replica_output import ReplicaOutput

if TYPE_CHECKING:
    from zlayer_native._bridge.calls import Administers
    from zlayer_native._bridge.generated.jobs import JobView, LaneView
    from zlayer_native._bridge.generated.services import FormerReplica

#: Milliseconds between two reads of silent logs: at first, and at most. The end of a task does not
#: wait for them, since it changes the job.
_PERIOD_MS_MIN, _PERIOD_MS_MAX = 20, 250


async def read_run_output(core: Administers, name: str, position: Position) -> RunOutput:
    """Read the next part of what the tasks of a run write.

    With `wait_ms` it waits that long for output, or for a revision above `after_revision`.

    Raises:
        JobNotFound: there is no such job.
        InvalidRequest: it has no such run or task, or too many lanes to read without `batch`.
    """
    deadline = time.monotonic() + position.get("wait_ms", 0) / 1000
    known, wait_ms = position.get("after_revision", 0), 0
    cursors = position.get("cursors", "")
    while True:
        job = await core.admin_request(
            {
                "job": {
                    "name": name,
                    "run": position.get("run"),
                    "task": position.get("task"),
                    "why": False,
                    "after_revision": known,
                    "wait_ms": wait_ms,
                }
            }
        )
        part = await _read_lanes(core, job, position, Cursors.parse(cursors))
        left_ms = int((deadline - time.monotonic()) * 1000)
        is_news = part["items"] or job["revision"] != known or has_ended(job["run"])
        if is_news or left_ms <= 0:
            return part
        cursors = part["cursors"]
        wait_ms = min(max(wait_ms * 2, _PERIOD_MS_MIN), _PERIOD_MS_MAX, left_ms)


async def _read_lanes(
    core: Administers, job: JobView, position: Position, before: Cursors
) -> RunOutput:
    name, lanes = job["name"], job["lanes"]
    if "batch" in position:
        lanes = lanes[position["batch"] * LANES_MAX :][:LANES_MAX]
    elif len(lanes) > LANES_MAX:
        raise InvalidRequest(
            f"the run of {name} has {len(lanes)} output streams, and at most {LANES_MAX} can be"
            " followed at once: choose a task, or read the output without following it",
            code="too_many_lanes",
        )
    after = Cursors({one["fence"]: before.by_fence.get(one["fence"], Cursor()) for one in lanes})
    since_ms, task = position.get("since_ms", 0), position.get("task")
    # A lane that could not start, or was not needed, has no log. Later it may have expired instead.
    age_ms = time.time() * 1000 - (job["run"]["created_ms"] if job["run"] else 0)
    is_recent = age_ms < job["spec"]["logs"]["keep_stopped_ms"]
    outputs = [
        ReplicaOutput(
            core, name, _as_replica(name, one), cursor, since_ms, task, may_lack_log=is_recent
        )
        for one, cursor in zip(lanes, after.by_fence.values(), strict=True)
    ]
    return {
        **await read_part(outputs, after, brief=position.get("brief", False)),
        "run": job["run"],
        "revision": job["revision"],
        "more": any(output.has_more for output in outputs),
        "batches": -(-len(job["lanes"]) // LANES_MAX),
    }


def _as_replica(name: str, lane: LaneView) -> FormerReplica:
    """Return a lane as the reader of replicas takes it: only a live one has a `state`."""
    replica = {**lane, "name": name, "version": 0}
    if lane["state"] is None:
        del replica["state"]
    return cast("FormerReplica", replica)

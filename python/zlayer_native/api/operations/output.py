"""Follows the output of a service or a run as it is written.

A batch ("part") is yielded as soon as there is new output, and at least every second, until the
reader stops.
"""

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import Any, cast

from zlayer_native._bridge.calls import Administers
from zlayer_native.api.operations.jobs import read_job
from zlayer_native.api.operations.logs.cursors import Cursors
from zlayer_native.api.operations.logs.run_output import read_lanes
from zlayer_native.api.operations.logs.service_output import read_last_output, read_output
from zlayer_native.api.operations.logs.streamed_logs import StreamedLogs
from zlayer_native.errors import ServiceNotFound
from zlayer_native.model.generated.jobs import JobView
from zlayer_native.model.generated.services import ServiceView
from zlayer_native.model.jobs import runs
from zlayer_native.model.output.lines import Output
from zlayer_native.model.output.run_part import Position, RunOutput
from zlayer_native.system.supervision import start
lazy from zlayer_native._bridge.server import Server

#: Seconds between two checks for new replicas of a service.
_SERVICE_SECS = 0.5
#: Maximum wait for a change of a job, in milliseconds. The reason why a run waits can change
#: without a new revision.
_JOB_MS = 1000


async def service_parts(
    core: Server, name: str, *, cursors: str = "", tail: int | None = None, **which: Any
) -> AsyncGenerator[Output]:
    """Yield a service's output in batches. See `read_output` for the filters and errors.

    If the service is removed, its replicas' remaining output is yielded before the error is raised.
    """

    async def poll(secs: float) -> ServiceView:
        await asyncio.sleep(secs)
        return await core.admin_request({"service": {"name": name, "why": False}})

    service = await poll(0)
    with contextlib.closing(StreamedLogs(core, name, None, hold=False)) as logs:
        source, polling = cast("Administers", logs), start(poll(_SERVICE_SECS))
        logs.tail = tail
        try:
            while True:
                part = await read_output(source, name, cursors, found=service, **which)
                cursors = part["cursors"]
                if not _has_more(part):
                    logs.tail = None  # Replicas that start later are read from the beginning.
                yield part
                if not _has_more(part):
                    await logs.wait(part["replicas"], polling)
                if polling.done():
                    service, polling = polling.result(), start(poll(_SERVICE_SECS))
        except ServiceNotFound:
            logs.forget_waits()
            async for last in _last_parts(source, name, part, which):
                yield last
            raise
        finally:
            _discard_task(polling)


async def run_parts(core: Server, name: str, position: Position) -> AsyncGenerator[RunOutput]:
    """Yield a run's output in batches. Raises the same errors as `read_run_output`."""
    task, cursors = position.get("task"), position.get("cursors", "")

    async def poll(previous: JobView) -> JobView:
        await asyncio.sleep(runs.pause(previous["run"]))
        run = previous["run"] and previous["run"]["run"]
        return await read_job(
            core,
            name,
            run=run or None,
            task=task,
            after_revision=previous["revision"],
            wait_ms=_JOB_MS,
        )

    job = await read_job(core, name, run=position.get("run"), task=task)
    with contextlib.closing(
        StreamedLogs(core, name, task, hold=position.get("hold", False))
    ) as logs:
        source, polling = cast("Administers", logs), start(poll(job))
        logs.tail = position.get("tail")
        try:
            while True:
                if runs.has_ended(job["run"]):
                    logs.forget_waits()  # The final output may still be in transit.
                logs.reads_ahead = position.get("raw", False) and len(job["lanes"]) == 1
                part = await read_lanes(source, job, position, Cursors.parse(cursors))
                cursors = part["cursors"]
                yield part
                if not part["more"]:
                    logs.tail = None
                    await logs.wait(part["replicas"], polling)
                if polling.done():
                    job = polling.result()
                    polling = start(poll(job))
        finally:
            _discard_task(polling)


def _has_more(part: Output) -> bool:
    readable = (replica for replica in part["replicas"] if not replica["failed"])
    return any(
        replica["end"] is None or replica["position"] < replica["end"] for replica in readable
    )


def _discard_task(task: asyncio.Task[Any]) -> None:
    if not task.cancel() and not task.cancelled():
        task.exception()  # Mark the exception as retrieved.


async def _last_parts(
    source: Administers, name: str, before: Output, which: dict[str, Any]
) -> AsyncGenerator[Output]:
    """Yield the remaining output of the replicas of a removed service."""
    options = {key: which[key] for key in ("since_ms", "brief") if key in which}
    for replica in (replica for replica in before["replicas"] if not replica["ended"]):
        place: Any = {
            "node_id": replica["node_id"],
            "slot": replica["slot"],
            "fence": replica["fence"],
        }
        cursors, has_more = before["cursors"], True
        while has_more:
            part = await read_last_output(source, name, cursors, **place, **options)
            for entry in (*part["items"], *part["errors"]):
                entry["node_name"] = replica["node_name"]
            cursors, has_more = part["cursors"], part["cursors"] != cursors
            yield part

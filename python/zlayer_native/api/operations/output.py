"""The output of a service or a run as it is written: part after part, from one server.

A part comes as soon as there is more, and at least every second. The reader ends the flow.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING, Any, cast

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

if TYPE_CHECKING:
    from zlayer_native._bridge.server import Server

#: Seconds between two checks for new replicas of a service.
_SERVICE_SECS = 0.5
#: Longest wait for a change of a job. Why a run waits may change without a new revision.
_JOB_MS = 1000


async def service_parts(
    core: Server, name: str, *, cursors: str = "", tail: int | None = None, **which: Any
) -> AsyncGenerator[Output]:
    """Yield the parts of a service's output; `which` and the errors are those of `read_output`.

    Once the service is removed, its replicas are read to their end before the error.
    """

    async def look(secs: float) -> ServiceView:
        await asyncio.sleep(secs)
        return await core.admin_request({"service": {"name": name, "why": False}})

    found = await look(0)
    with contextlib.closing(StreamedLogs(core, name, None, hold=False)) as logs:
        source, looking = cast("Administers", logs), start(look(_SERVICE_SECS))
        logs.tail = tail
        try:
            while True:
                part = await read_output(source, name, cursors, found=found, **which)
                cursors = part["cursors"]
                if not _has_more(part):
                    logs.tail = None  # Later replicas are read whole.
                yield part
                if not _has_more(part):
                    await logs.wait(part["replicas"], looking)
                if looking.done():
                    found, looking = looking.result(), start(look(_SERVICE_SECS))
        except ServiceNotFound:
            logs.forget_waits()
            async for last in _last_parts(source, name, part, which):
                yield last
            raise
        finally:
            _drop(looking)


async def run_parts(core: Server, name: str, position: Position) -> AsyncGenerator[RunOutput]:
    """Yield the parts of a run's output; raises as `read_run_output`."""
    task, cursors = position.get("task"), position.get("cursors", "")

    async def look(known: JobView) -> JobView:
        await asyncio.sleep(runs.pause(known["run"]))
        run = known["run"] and known["run"]["run"]
        return await read_job(
            core,
            name,
            run=run or None,
            task=task,
            after_revision=known["revision"],
            wait_ms=_JOB_MS,
        )

    job = await read_job(core, name, run=position.get("run"), task=task)
    with contextlib.closing(
        StreamedLogs(core, name, task, hold=position.get("hold", False))
    ) as logs:
        source, looking = cast("Administers", logs), start(look(job))
        logs.tail = position.get("tail")
        try:
            while True:
                if runs.has_ended(job["run"]):
                    logs.forget_waits()  # The last words may be on their way.
                logs.reads_ahead = position.get("raw", False) and len(job["lanes"]) == 1
                part = await read_lanes(source, job, position, Cursors.parse(cursors))
                cursors = part["cursors"]
                yield part
                if not part["more"]:
                    logs.tail = None
                    await logs.wait(part["replicas"], looking)
                if looking.done():
                    job = looking.result()
                    looking = start(look(job))
        finally:
            _drop(looking)


def _has_more(part: Output) -> bool:
    readable = (one for one in part["replicas"] if not one["failed"])
    return any(one["end"] is None or one["position"] < one["end"] for one in readable)


def _drop(task: asyncio.Task[Any]) -> None:
    if not task.cancel() and not task.cancelled():
        task.exception()  # Nobody needs it any more.


async def _last_parts(
    source: Administers, name: str, before: Output, which: dict[str, Any]
) -> AsyncGenerator[Output]:
    """Yield what the replicas of a service that was removed wrote last."""
    options = {key: which[key] for key in ("since_ms", "brief") if key in which}
    for replica in (one for one in before["replicas"] if not one["ended"]):
        place: Any = {
            "node_id": replica["node_id"],
            "slot": replica["slot"],
            "fence": replica["fence"],
        }
        cursors, has_more = before["cursors"], True
        while has_more:
            part = await read_last_output(source, name, cursors, **place, **options)
            for one in (*part["items"], *part["errors"]):
                one["node_name"] = replica["node_name"]
            cursors, has_more = part["cursors"], part["cursors"] != cursors
            yield part

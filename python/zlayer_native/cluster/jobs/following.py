"""Following a run on a core in this process: to its end, or line by line."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from zlayer_native._bridge.calls import Administers
from zlayer_native._bridge.generated.jobs import JobView
from zlayer_native._process_bound import short_traceback
from zlayer_native.cluster.service_output import OutputLine
from zlayer_native.errors import PASSING, InvalidRequest, JobFailed, JobTimeout
from zlayer_native.jobs import runs
from zlayer_native.jobs.output import read_run_output
from zlayer_native.jobs.output_reader import RunOutputReader
from zlayer_native.operations.jobs import read_job
from zlayer_native.services.lines import is_progress_bar, lines_of

#: Seconds between two tries while there is no leader.
_RETRY_SECS = 0.2


async def wait_for_run(
    core: Administers, name: str, run: int | None, timeout: float | None
) -> JobView:
    """Return a job once the run has ended, however; raises as `ClusterJobs.wait`."""
    awaited, revision = "no server has answered", 0
    try:
        async with asyncio.timeout(timeout):
            while True:
                wait_ms = runs.WAIT_MS_MAX if revision else 0
                try:
                    job = await read_job(
                        core, name, run=run, after_revision=revision, wait_ms=wait_ms
                    )
                except PASSING as error:
                    awaited = str(error)
                    await asyncio.sleep(_RETRY_SECS)
                    continue
                if (found := job["run"]) is None:
                    raise InvalidRequest(f"{name} has not run yet", code="invalid")
                if runs.has_ended(found):
                    return job
                awaited, revision, run = runs.progress(found), job["revision"], found["run"]
                await asyncio.sleep(runs.pause(found))
    except TimeoutError:
        raise JobTimeout(
            f"{name} did not finish within {timeout:g} s; the run continues: {awaited}"
        ) from None


def check_succeeded(job: JobView) -> None:
    """Check the run of a job that has ended.

    Raises:
        JobFailed: it failed or was cancelled.
    """
    if (run := job["run"]) is None or run["state"] == "succeeded":
        return
    lines = [f"{job['name']}: {runs.progress(run)}", *map(runs.failure_text, job["failures"])]
    raise JobFailed("\n".join(lines), run=run["run"], state=run["state"])


@short_traceback
async def read_task_lines(
    core: Administers, name: str, reader: RunOutputReader, *, follow: bool
) -> AsyncIterator[OutputLine]:
    """Yield the lines that tasks write; see `ClusterJobs.logs`."""
    while not reader.is_done:
        try:
            part = await read_run_output(core, name, reader.position)
        except PASSING:
            if not follow:
                raise
            await asyncio.sleep(_RETRY_SECS)
            continue
        for block in (*reader.take(part), *reader.take_waiting(is_progress_bar)):
            for line in lines_of(block):
                yield OutputLine.of(line)
        if follow and not part["more"]:
            await asyncio.sleep(runs.pause(part["run"]))

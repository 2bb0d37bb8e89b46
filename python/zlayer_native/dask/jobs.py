"""Dask's scheduler and workers as jobs: one for each process, so that any of them can be ended."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import secrets
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from distributed import Security
from distributed.comm import connect as dial
from distributed.core import rpc
from distributed.deploy.spec import ProcessInterface

from zlayer_native.client.inside.ports import PortForward
from zlayer_native.client.remote import reaper
from zlayer_native.client.remote.connection import connect
from zlayer_native.dask import program
from zlayer_native.errors import JobFailed, JobNotFound, Refused, ZLayerError
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.views.jobs import JobView
from zlayer_native.replicas.status import NODE_FAULT
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn

_NAME = re.compile(r"zlayer-dask-[0-9a-f]{8}")
#: Age from which a key without jobs counts as left behind: longer than an upload.
_KEY_AGE = timedelta(hours=6)
#: Seconds that a job may wait before the reason is logged.
_QUIET_SECS = 5.0

# Among Dask's own loggers, which a notebook shows.
_log = get_logger("distributed.deploy.zlayer")


class DaskJobs:
    """What the jobs of one Dask cluster share: a name, a key, a program and a connection."""

    def __init__(self, where: Mapping[str, Any], python: str, keys: Mapping[str, Any]) -> None:
        self.name = f"zlayer-dask-{secrets.token_hex(4)}"
        self.security = Security.temporary()
        self._where, self._python, self.keys = where, python, {**keys}
        self._reasons: set[str] = set()
        self.declare("scheduler", {})  # Report a wrong key before anything is made.
        self.cluster = connect(**where)
        self._reaper: reaper.Reaper | None = None

    def declare(self, part: str, options: Mapping[str, Any], **keys: Any) -> Job:
        """Return the job of a process, whose program gets `options`."""
        keys = {"keep_for": "1m", **self.keys, **keys}
        keys["env"] = {**keys.get("env", {}), "DASK_JOB_OPTIONS": json.dumps(options)}
        keys["files"] = {
            **keys.get("files", {}),
            program.KEY_FILE: {"secret": self.name},
            "zlayer_dask.py": {"text": Path(program.__file__).read_text("utf-8")},
        }
        command = (self._python, "${REPLICA_FILES}/zlayer_dask.py")
        return Job(name=f"{self.name}-{part}", exec=command, temporary=True, retries=0, **keys)

    async def open(self) -> None:
        """Store the key, and remove those that callers on lost machines have left."""
        for one in await self.cluster.secrets.list():
            if _NAME.fullmatch(one.name) and datetime.now(UTC) - one.updated > _KEY_AGE:
                with contextlib.suppress(Refused):  # It is in use, or gone.
                    await self.cluster.secrets.remove(one.name)
        self._reaper = reaper.Reaper(self.name, self._where)
        tls = self.security.get_tls_config_for_role("worker")
        await self.cluster.secrets.put(self.name, tls["key"] + tls["cert"])

    async def close(self) -> None:
        """Remove all. If that fails, it is tried again when this process ends."""
        try:
            if (child := self._reaper) is not None:
                self._reaper = None
                await reaper.remove(self.cluster, self.name)
                child.dismiss()
        finally:
            await self.cluster.close()

    async def check(self, name: str) -> bool:
        """Return whether a job is still active, and log why it waits.

        Raises:
            JobFailed: it has failed or was cancelled; the message has its last output.
        """
        shown = await self.cluster._backend.show("jobs", name, max_lanes=1)
        job = JobView.of(shown)
        if (run := job.run) is None or run.state == "succeeded":
            return False
        if run.ended_ms is not None:
            lines = [f"{name} {run.state}", *(one.text for one in job.failures)]
            with contextlib.suppress(ZLayerError):
                lines += [line.text async for line in self.cluster.jobs.logs(name, tail=20)]
            raise JobFailed("\n".join(lines), run=run.run, state=run.state)
        is_late = datetime.now(UTC).timestamp() - run.created_ms / 1000 > _QUIET_SECS
        # A task counts as running while its node tries again and again to prepare it.
        faults = (one["detail"] for one in shown["lanes"] if one["detail"].startswith(NODE_FAULT))
        reason = next(faults, None) if run.running else run.message
        if is_late and reason and (kind := re.sub(r"[\d.]+", "", reason)) not in self._reasons:
            self._reasons.add(kind)
            _log.warning("a Dask job is waiting", job=name, reason=reason)
        return True


class SchedulerJob(ProcessInterface):
    """The scheduler, and the local ports that lead to it."""

    def __init__(self, jobs: DaskJobs, job: Job) -> None:
        super().__init__()
        self._jobs, self._job, self.name = jobs, job, job.name
        self._tls = jobs.security.get_connection_args("client")
        self.ports: dict[str, PortForward] = {}
        self._holding: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Submit the job, and wait until the scheduler answers."""
        jobs, cluster = self._jobs, self._jobs.cluster
        await jobs.open()
        await cluster.jobs.apply(self._job)
        # Workers that start later get the same files, whatever has been edited since.
        jobs.keys["artifact"] = (await cluster.jobs.get(self.name)).job.artifact
        while not await self._listens():  # noqa: ASYNC110
            await asyncio.sleep(0.2)
        for port in self._job.ports:
            self.ports[port] = await cluster.port_forward(self.name, port)
        self.external_address = f"tls://127.0.0.1:{self.ports['dask'].port}"
        self._holding = spawn(self._hold(), "zlayer-dask-hold")
        async with rpc(self.external_address, connection_args=self._tls) as scheduler:
            self.address = (await scheduler.identity())["address"]
        await super().start()

    async def _listens(self) -> bool:
        if not await self._jobs.check(self.name):
            raise JobFailed(f"{self.name} ended before it was reached", run=1, state="succeeded")
        output = [line.text async for line in self._jobs.cluster.jobs.logs(self.name, tail=50)]
        return program.LISTENING in output

    async def _hold(self) -> None:
        """Keep a call open. Unlike heartbeats, that lasts while this process holds the GIL."""
        while True:
            with contextlib.suppress(OSError):
                comm = await dial(self.external_address, **self._tls)
                try:
                    await comm.write({"op": program.HOLD, "reply": False})
                    await comm.read()
                finally:
                    comm.abort()
            await asyncio.sleep(1)

    async def close(self) -> None:
        """Close the local ports. `DaskJobs.close` removes the job."""
        if self._holding:
            self._holding.cancel()
            await asyncio.wait([self._holding])
        for port in self.ports.values():
            port.close()
        await super().close()


class WorkerJob(ProcessInterface):
    """One worker. `options` are those of `distributed.Nanny`."""

    def __init__(self, scheduler: str, jobs: DaskJobs, name: int, **options: Any) -> None:
        super().__init__()
        self._jobs = jobs
        self._job = jobs.declare(str(name), {"scheduler": scheduler, "name": name, **options})
        #: Why the worker will not come.
        self.failure: ZLayerError | None = None

    async def start(self) -> None:
        """Submit the job; it may wait in the queue."""
        await super().start()
        await self.look_after()

    async def look_after(self) -> None:
        """Run the job of a worker that the scheduler lacks, unless it is active or has failed."""
        if self.failure or self.status.name != "running":
            return
        try:
            try:
                if not await self._jobs.check(self._job.name):
                    await self._jobs.cluster.jobs.trigger(self._job.name)
            except JobNotFound:
                await self._jobs.cluster.jobs.apply(self._job)
        except ZLayerError as error:
            _log.warning("a Dask worker is not running", job=self._job.name, error=str(error))
            if isinstance(error, JobFailed | Refused):
                self.failure = error

    async def close(self) -> None:
        """Remove the job."""
        await super().close()
        with contextlib.suppress(JobNotFound):
            await self._jobs.cluster.jobs.remove(self._job.name)

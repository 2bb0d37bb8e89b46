"""Dask's scheduler and workers as jobs, one per process, so that each can be stopped separately."""

import asyncio
import contextlib
import json
import re
import secrets
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from distributed.comm import connect as dial
from distributed.core import rpc
from distributed.deploy.spec import ProcessInterface

from zlayer_native.client.inside.ports import PortForward
from zlayer_native.client.remote import reaper
from zlayer_native.client.remote.connection import connect
from zlayer_native.dask import program
from zlayer_native.dask.security import new_security
from zlayer_native.dask.settings import changed_settings
from zlayer_native.errors import (
    JobFailed,
    JobNotFound,
    Refused,
    ZLayerError,
)
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.text import cluster_clock
from zlayer_native.model.views.jobs import JobRun, JobView
from zlayer_native.replicas.status import NODE_FAULT
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn

_NAME = re.compile(r"zlayer-dask-[0-9a-f]{8}")
#: Age after which a Dask cluster's secret (its TLS key) counts as abandoned if no job uses it. The
#: secret is stored before the first job's files are uploaded, so this exceeds the duration of any
#: upload.
_KEY_AGE_SECS = 6 * 3600
#: Seconds that a job may wait before the reason is logged.
_QUIET_SECS = 5.0
#: A worker that exits sooner has exited early. It is not restarted after this many early exits in a
#: row.
_EARLY_SECS, _EARLY_ENDS_MAX = 60, 3
#: The exit code of a task that has reached its time limit.
_TIMED_OUT = 124

# Among Dask's own loggers, which a notebook shows.
_log = get_logger("distributed.deploy.zlayer")


class DaskJobs:
    """What the jobs of one Dask cluster share: a name, a TLS key, a program and a connection."""

    def __init__(self, where: Mapping[str, Any], python: str, keys: Mapping[str, Any]) -> None:
        self.name = f"zlayer-dask-{secrets.token_hex(4)}"
        self.security = new_security()
        tls = self.security.get_tls_config_for_role("worker")
        self._secret = f"{changed_settings()}\n{tls['key']}{tls['cert']}"
        self.dashboard_token = program.dashboard_token(self._secret)
        self._connect_options = where
        self._python = python
        self.keys = {**keys}
        self._reasons: set[str] = set()
        self.declare("scheduler", {})  # Report an invalid job setting before anything is created.
        self.cluster = connect(**where)
        self._reaper: reaper.Reaper | None = None

    def declare(self, part: str, options: Mapping[str, Any], **keys: Any) -> Job:
        """Return the job declaration for the scheduler or one worker; `part` ends its name.

        `options` are passed to the job's program, and `keys` are further keys of the job file.
        """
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
        """Store the TLS key and Dask's settings as a secret, and remove abandoned secrets."""
        for secret in await self.cluster.secrets.list():
            age = cluster_clock.now() - secret.updated.timestamp()
            if _NAME.fullmatch(secret.name) and age > _KEY_AGE_SECS:
                with contextlib.suppress(Refused):  # It is in use, or gone.
                    await self.cluster.secrets.remove(secret.name)
        self._reaper = reaper.Reaper(self.name, self._connect_options)
        value = self._secret.encode()
        # Anyone with the key can run code as the workers' account.
        await self.cluster._backend.put_secret(self.name, value, for_job=True)

    async def close(self) -> None:
        """Remove the jobs and the key. If that fails, it is retried when this process exits."""
        try:
            if (child := self._reaper) is not None:
                self._reaper = None
                await reaper.remove(self.cluster, self.name)
                child.dismiss()
        finally:
            await self.cluster.close()

    async def is_active(self, name: str) -> bool:
        """Return whether a job is still active, and log why it waits.

        Raises:
            JobFailed: it has failed or was cancelled; the message has its last output.
        """
        job = await self.show(name)
        if (run := job.run) is None or run.state == "succeeded":
            return False
        if run.ended_ms is not None:
            raise await self.failure_of(job, run)
        return True

    async def failure_of(self, job: JobView, run: JobRun) -> JobFailed:
        """Return the error for a run that has ended, with its last output."""
        lines = [f"{job.name} {run.state}", *(failure.text for failure in job.failures)]
        with contextlib.suppress(ZLayerError):
            lines += [line.text async for line in self.cluster.jobs.logs(job.name, tail=20)]
        return JobFailed("\n".join(lines), run=run.run, state=run.state)

    async def show(self, name: str) -> JobView:
        """Return a job, and log why it waits."""
        view = await self.cluster._backend.show("jobs", name, max_lanes=1)
        job = JobView.of(view)
        if (run := job.run) is None or run.ended_ms is not None:
            return job
        is_late = cluster_clock.now() - run.created_ms / 1000 > _QUIET_SECS
        # A task counts as running while its node tries again and again to prepare it.
        faults = (lane["detail"] for lane in view["lanes"] if lane["detail"].startswith(NODE_FAULT))
        reason = next(faults, None) if run.running else run.message
        if is_late and reason and (kind := re.sub(r"[\d.]+", "", reason)) not in self._reasons:
            self._reasons.add(kind)
            _log.warning("a Dask job is waiting", job=name, reason=reason)
        return job


class SchedulerJob(ProcessInterface):
    """The scheduler's job, and the local ports that forward to it."""

    def __init__(self, jobs: DaskJobs, job: Job) -> None:
        super().__init__()
        self._jobs = jobs
        self._job = job
        self.name = job.name
        self._tls = jobs.security.get_connection_args("client")
        self.ports: dict[str, PortForward] = {}
        self._keep_alive_task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Submit the job, and wait until the scheduler answers."""
        jobs, cluster = self._jobs, self._jobs.cluster
        await jobs.open()
        await cluster.jobs.apply(self._job)
        # Workers that start later get the same files, whatever has been edited since.
        jobs.keys["artifact"] = (await cluster.jobs.get(self.name)).job.artifact
        while not await self._is_listening():  # noqa: ASYNC110
            await asyncio.sleep(0.2)
        for port in self._job.ports:
            self.ports[port] = await cluster.port_forward(self.name, port)
        self.external_address = f"tls://127.0.0.1:{self.ports['dask'].port}"
        self._keep_alive_task = spawn(self._keep_scheduler_alive(), "zlayer-dask-hold")
        async with rpc(self.external_address, connection_args=self._tls) as scheduler:
            self.address = (await scheduler.identity())["address"]
        await super().start()

    async def _is_listening(self) -> bool:
        if not await self._jobs.is_active(self.name):
            raise JobFailed(f"{self.name} ended before it was reached", run=1, state="succeeded")
        output = [line.text async for line in self._jobs.cluster.jobs.logs(self.name, tail=50)]
        return program.LISTENING in output

    async def _keep_scheduler_alive(self) -> None:
        """Keep a request open to the scheduler, so that it knows that this process is alive.

        Unlike heartbeats, this also works while another thread holds the GIL.
        """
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
        if self._keep_alive_task:
            self._keep_alive_task.cancel()
            await asyncio.wait([self._keep_alive_task])
        for port in self.ports.values():
            port.close()
        await super().close()


class WorkerJob(ProcessInterface):
    """One worker. `options` are those of `distributed.Nanny`."""

    def __init__(self, scheduler: str, jobs: DaskJobs, name: int, **options: Any) -> None:
        super().__init__()
        self._jobs = jobs
        self._job = jobs.declare(str(name), {"scheduler": scheduler, "name": name, **options})
        #: The error that keeps the worker from starting.
        self.failure: ZLayerError | None = None
        #: Whether the worker has joined the scheduler since its last exit.
        self.has_joined = False
        self._has_ever_joined = False
        self._early_ends = 0
        #: End time of the last run that was assessed.
        self._judged_ms: int | None = None

    async def start(self) -> None:
        """Submit the job; it may wait in the queue."""
        await super().start()
        await self.ensure_running()

    async def ensure_running(self) -> None:
        """Start the job of a missing worker, unless it is active or has been given up."""
        if self.failure or self.status.name != "running":
            return
        try:
            try:
                job = await self._jobs.show(self._job.name)
                if job.run is None or job.run.ended_ms is not None:
                    if job.run is not None and self._is_given_up(job, job.run):
                        raise await self._jobs.failure_of(job, job.run)
                    await self._jobs.cluster.jobs.trigger(self._job.name)
            except JobNotFound:
                await self._jobs.cluster.jobs.apply(self._job)
        except ZLayerError as error:
            _log.warning("a Dask worker is not running", job=self._job.name, error=str(error))
            if isinstance(error, JobFailed | Refused):
                self.failure = error

    def _is_given_up(self, job: JobView, run: JobRun) -> bool:
        """Assess an ended run: the worker is restarted unless it seems unable to work."""
        # This run was already assessed, but the job could not be restarted then.
        if run.ended_ms == self._judged_ms:
            return False
        self._judged_ms = run.ended_ms
        has_joined, self.has_joined = self.has_joined, False
        self._has_ever_joined |= has_joined
        is_timed_out = any(failure.exit_code == _TIMED_OUT for failure in job.failures)
        has_worked = has_joined and (is_timed_out or run.busy_ms >= _EARLY_SECS * 1000)
        self._early_ends = 0 if has_worked else self._early_ends + 1
        is_broken = run.state == "failed" and not (self._has_ever_joined or is_timed_out)
        return is_broken or run.state == "cancelled" or self._early_ends >= _EARLY_ENDS_MAX

    async def close(self) -> None:
        """Remove the job."""
        await super().close()
        with contextlib.suppress(JobNotFound):
            await self._jobs.cluster.jobs.remove(self._job.name)

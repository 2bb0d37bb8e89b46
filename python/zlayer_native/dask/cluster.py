"""The Dask cluster manager."""

import asyncio
import contextlib
import os
from collections.abc import Mapping, Sequence
from typing import Any

from dask.utils import parse_bytes
from distributed.core import Status
from distributed.deploy import Cluster, SpecCluster

from zlayer_native.dask.jobs import DaskJobs, SchedulerJob, WorkerJob
from zlayer_native.dask.packages import pin_to_local_versions
from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.arguments import Duration, seconds
from zlayer_native.system.supervision import spawn, start

#: Keys of the job file that the manager sets itself.
_RESERVED_KEYS = {
    "name",
    "exec",
    "count",
    "parallel",
    "each",
    "gang",
    "schedule",
    "temporary",
    "retries",
    "ports",
    "resources",
    "interactive",
}
_CHECK_SECS = 2.0


class ZlayerCluster(SpecCluster):
    """A Dask cluster whose scheduler and workers are jobs. The caller needs only the HTTP API.

    It has Dask's `scale`, `adapt`, `wait_for_workers`, `get_client` and `close`. The scheduler and
    the workers get the settings that `dask.config` has now. A worker that ends is replaced.

    Args:
        n_workers: workers to start with.
        cores: threads of each worker, and the cores that it reserves.
        memory: memory that each worker reserves and keeps to, such as `"4GiB"`.
        gpus: GPUs of each worker; tasks ask for them with `resources={"GPU": 1}`.
        artifact: a folder whose modules the workers can import, such as `"."`.
        requirements: packages to install besides Dask; a name alone means the version that this
            process has. Or a file in the artifact, which must list `dask[distributed]`. None
            installs nothing.
        python: the interpreter on the nodes, if `requirements` is None.
        job: further keys of the job file, such as `select`, `env` or `priority`.
        scheduler_job: keys that differ for the scheduler, such as `resources`.
        connect: arguments of `zlayer_native.connect`.
        abandon_after: time without a connection to this process after which the Dask cluster
            shuts down.
        asynchronous: as in Dask: methods are awaited.

    Raises:
        ConfigError: an argument or a key is not valid.
        RuntimeError: the scheduler did not start; the message has its last output.
    """

    def __init__(
        self,
        n_workers: int = 0,
        *,
        cores: int = 1,
        memory: str | int = "2GiB",
        gpus: int = 0,
        artifact: str | os.PathLike[str] | None = None,
        requirements: str | Sequence[str] | None = (),
        python: str = "python3",
        job: Mapping[str, Any] | None = None,
        scheduler_job: Mapping[str, Any] | None = None,
        connect: Mapping[str, Any] | None = None,
        abandon_after: Duration = 60.0,
        asynchronous: bool = False,
    ) -> None:
        job, scheduler_job = job or {}, scheduler_job or {}
        if reserved := _RESERVED_KEYS & {*job, *(scheduler_job.keys() - {"resources"})}:
            raise ConfigError(
                f"ZlayerCluster sets {', '.join(sorted(reserved))} itself: leave it out"
            )
        if not isinstance(cores, int) or cores < 1:
            raise ConfigError(f"cores: expected a whole number of threads, got {cores!r}")
        if requirements is not None and not isinstance(requirements, str):
            requirements = pin_to_local_versions(requirements)
        limit = parse_bytes(memory)
        keys = {
            "artifact": artifact and os.fspath(artifact),
            "requirements": requirements,
            "resources": {
                "cpu": cores,
                "memory": f"{limit}B",
                "devices": {"gpu": gpus} if gpus else {},
            },
        }
        self._jobs = jobs = DaskJobs(connect or {}, python, {**keys, **job})
        scheduler_keys = {"resources": {}, "ports": {"dask": "auto", "dashboard": "auto"}}
        scheduler = jobs.declare(
            "scheduler",
            {"abandon_after": seconds(abandon_after, "abandon_after")},
            **{**scheduler_keys, **scheduler_job},
        )
        options = {"nthreads": cores, "memory_limit": limit, "resources": {"GPU": gpus}}
        worker = {"cls": WorkerJob, "options": {"jobs": jobs, "death_timeout": 60, **options}}
        self._task: asyncio.Task[Any] | None = None
        try:
            super().__init__(
                workers=dict.fromkeys(range(n_workers), worker),
                scheduler={"cls": SchedulerJob, "options": {"jobs": jobs, "job": scheduler}},
                worker=worker,
                security=jobs.security,
                name=jobs.name,
                asynchronous=asynchronous,
            )
        except BaseException:  # Also an interrupt while the scheduler waits in the queue.
            self.close()
            raise

    @property
    def dashboard_link(self) -> str:
        """The address of Dask's dashboard on this machine, with its token. It needs bokeh."""
        port = self.scheduler and self.scheduler.ports.get("dashboard")
        token = self._jobs.dashboard_token
        return f"http://127.0.0.1:{port.port}/status?token={token}" if port else ""

    async def _start(self) -> None:
        self._task = asyncio.current_task()
        await super()._start()
        self._task = spawn(self._supervise_workers(), "zlayer-dask-workers")

    def _update_worker_status(self, op: str, msg: Any) -> None:
        # A worker may come and go between two checks.
        joined = msg["workers"].values() if op == "add" else ()
        for worker in filter(None, (self.workers.get(info["name"]) for info in joined)):
            worker.has_joined = True
        # `SpecCluster` would give up on a worker that is only waiting for another node.
        Cluster._update_worker_status(self, op, msg)

    async def _supervise_workers(self) -> None:
        while self.status == Status.running:
            await asyncio.sleep(_CHECK_SECS)
            with contextlib.suppress(OSError):
                if self._watch_worker_status_task.done():  # The watch ends when its server is lost.
                    self.scheduler_info.update(await self.scheduler_comm.identity(n_workers=-1))
                for name in self.observed & self.workers.keys():
                    self.workers[name].has_joined = True
                for name in self.plan - self.observed:
                    async with self._lock:
                        if worker := self.workers.get(name):
                            await worker.ensure_running()

    async def _wait_for_workers(self, n_workers: int = 0, timeout: float | None = None) -> None:
        """Wait as Dask does, but not for workers that have failed."""
        waiting = start(super()._wait_for_workers(n_workers, timeout))
        try:
            while not (await asyncio.wait([waiting], timeout=0.2))[0]:
                failures = [worker.failure for worker in self.workers.values() if worker.failure]
                if failures and len(self.plan) - len(failures) < n_workers:
                    raise failures[0]
            await waiting
        finally:
            waiting.cancel()

    async def _close(self) -> None:
        """Remove the jobs. Unlike `SpecCluster`, this does not need a scheduler that answers."""
        if self.status in (Status.closing, Status.closed):
            return
        if self._task not in (None, asyncio.current_task()):
            self._task.cancel()
        await Cluster._close(self)
        self.worker_spec.clear()
        self.workers.clear()
        if self.scheduler:
            await self.scheduler.close()
        await self._jobs.close()

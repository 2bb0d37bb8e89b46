"""Processes that a cluster starts on one worker, for `bench dispatch`."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psutil

from zlayer_native.bench.first_bytes import FirstBytes
from zlayer_native.bench.stats import quantile
from zlayer_native.errors import CoreError
from zlayer_native.node.temporary.local_cluster import LocalCluster
from zlayer_native.replicas.guard import GuardClient

_SERVERS = 3
_SERVICE = "/api/v1/services/bench"
_WORKER = "worker-1"
#: Timeout of each wait in seconds; far more than needed.
_WAIT_SECS = 120.0
_POLL_SECS = 0.01
#: Seconds for which the CPU use of the idle guard (the replicas' parent process) is measured, and
#: seconds to wait beforehand, so that it has finished reporting the replicas' starts.
_IDLE_SECS, _SETTLE_SECS = 2.0, 1.0


class OneWorker:
    """A service on a cluster's only worker."""

    def __init__(self, cluster: LocalCluster, bytes_: FirstBytes, pool: ThreadPoolExecutor) -> None:
        self._cluster, self._bytes, self._pool = cluster, bytes_, pool

    def declare(self) -> None:
        """Declare the service with one replica, and wait for it: the guard runs from then on."""
        document = {"name": "bench", "exec": self._bytes.command, "replicas": 1}
        self._cluster.change("PUT", _SERVICE, document)
        self._bytes.wait()
        self.wait_ready(1)

    def scale(self, count: int = 0, **change: int) -> float:
        """Change the number of replicas.

        Args:
            count: new processes to wait for.
            change: `replicas` or `by`.

        Returns:
            Milliseconds from the request to the last new process's byte, or to the response.
        """
        began_ns = time.monotonic_ns()
        # The process may run before the response arrives.
        response = self._pool.submit(self._cluster.change, "POST", f"{_SERVICE}/scale", change)
        if not count:
            response.result()
        ran_ns = self._bytes.wait(count)
        response.result()
        return (ran_ns - began_ns) / 1e6

    def wait_ready(self, count: int) -> None:
        """Wait until the leader reports exactly `count` replicas, all of them healthy.

        Raises:
            CoreError: that takes too long.
        """
        deadline = time.monotonic() + _WAIT_SECS
        while True:
            service = self._cluster.get("/api/v1/services")["items"][0]
            if service["ready"] == service["running"] == count:
                return
            if time.monotonic() > deadline:
                raise CoreError(
                    f"only {service['ready']} of {count} replicas are ready after {_WAIT_SECS:g} s"
                )
            time.sleep(_POLL_SECS)


def measure_processes(scales: int, replicas: int) -> dict[str, Any]:
    """Start processes on a worker of three servers: one at a time, then all at once.

    Raises:
        CoreError: a server or the worker does not start, or a process does not run in time.
    """
    with (
        ThreadPoolExecutor(1) as pool,
        LocalCluster({"log.level": "warning"}, servers=_SERVERS) as cluster,
        FirstBytes(cluster.folder / "first-bytes") as first_bytes,
    ):
        cluster.start_workers([_WORKER])
        worker = OneWorker(cluster, first_bytes, pool)
        worker.declare()
        scale = _measure_single_starts(worker, first_bytes, scales)
        worker.scale(replicas=0)
        worker.wait_ready(0)
        guard = _find_guard_process(cluster.folder / _WORKER / "worker" / "services")
        return {"scale": scale, "replicas": _measure_bulk_start(worker, guard, replicas)}


def _measure_single_starts(
    worker: OneWorker, first_bytes: FirstBytes, scales: int
) -> dict[str, Any]:
    """Time two things in turn: adding one replica, and starting its program without a cluster."""
    scaled, spawned = [], []
    for number in range(scales):
        spawned.append(first_bytes.spawn())
        scaled.append(worker.scale(1, by=1))
        worker.wait_ready(number + 2)
    return {
        "servers": _SERVERS,
        "scales": scales,
        "first_byte_p50_ms": round(quantile(scaled, 0.5), 2),
        "first_byte_p99_ms": round(quantile(scaled, 0.99), 2),
        "spawn_p50_ms": round(quantile(spawned, 0.5), 2),
        "spawn_p99_ms": round(quantile(spawned, 0.99), 2),
    }


def _measure_bulk_start(worker: OneWorker, guard: psutil.Process, replicas: int) -> dict[str, Any]:
    rss_before = guard.memory_info().rss
    began_ns = time.monotonic_ns()
    running_ms = worker.scale(replicas, replicas=replicas)
    worker.wait_ready(replicas)
    ready_ns = time.monotonic_ns()
    memory = guard.memory_full_info()
    time.sleep(_SETTLE_SECS)
    idle_cpu_percent = guard.cpu_percent(_IDLE_SECS)
    stop_ns = time.monotonic_ns()
    worker.scale(replicas=0)
    worker.wait_ready(0)
    return {
        "count": replicas,
        "running_ms": round(running_ms, 1),
        "running_per_second": round(replicas * 1000 / running_ms),
        "ready_ms": round((ready_ns - began_ns) / 1e6, 1),
        "stopped_ms": round((time.monotonic_ns() - stop_ns) / 1e6, 1),
        "guard": {
            "rss_bytes": memory.rss,
            "rss_bytes_per_replica": round((memory.rss - rss_before) / replicas),
            # Without the pages of libraries that other programs use too.
            "private_bytes": memory.uss,
            "idle_cpu_percent": idle_cpu_percent,
        },
    }


def _find_guard_process(folder: Path) -> psutil.Process:
    """Find the process of the guard that listens in a folder."""

    async def pid() -> int:
        guard = await GuardClient.connect(folder)
        try:
            return int(guard.hello["pid"])
        finally:
            await guard.close()

    return psutil.Process(asyncio.run(pid()))

"""One change that assigns replicas to a fleet of watching workers, for `bench dispatch`."""

from __future__ import annotations

import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import psutil

from zlayer_native._bridge.load import run_load
from zlayer_native.node.temporary.local_cluster import LocalCluster
from zlayer_native.node.temporary.waiting import wait_until

_SERVICE = "/api/v1/services/bench"
#: Seconds for all workers to be there, and for all to acknowledge. Chosen: far beyond both.
_READY_SECS, _ACKNOWLEDGE_SECS = 600.0, 300.0
#: Seconds between two looks: at all workers, which takes the server some time, and at one service.
_READY_LOOK_SECS, _ACKNOWLEDGE_LOOK_SECS = 1.0, 0.1
_SETTINGS = {"log.level": "warning"}


def measure_fleet(workers: int, assignments: int) -> dict[str, Any]:
    """Assign replicas to workers of the load generator, and wait until the leader has every answer.

    Returns:
        Times since the request was sent, and what the server spent until the last answer.

    Raises:
        CoreError: the workers do not get ready, or do not answer.
        LoadError: the workers can't enrol or connect.
    """
    # So that no worker is left out.
    most = -(-assignments // workers)
    service = {
        "name": "bench",
        "exec": ["true"],
        "replicas": assignments,
        "place": {"max_per_node": most},
    }
    with ThreadPoolExecutor(1) as pool, LocalCluster(_SETTINGS) as cluster:
        over = cluster.folder / "over"
        load = {"phase": "paced", "replicas": True, "until_file": str(over)}
        load |= {"seconds": _READY_SECS + _ACKNOWLEDGE_SECS}
        swarm = pool.submit(run_load, cluster.load_options(workers) | load)
        try:
            _wait_room(cluster, swarm, workers)
            server = psutil.Process(cluster.server.pid)
            cpu_before, began_ns = _cpu_seconds(server), time.monotonic_ns()
            cluster.change("PUT", _SERVICE, service)
            committed_ns = time.monotonic_ns()
            _wait_acknowledged(cluster, swarm, assignments)
            ended_ns, cpu_seconds = time.monotonic_ns(), _cpu_seconds(server) - cpu_before
        finally:
            over.touch()
        report = swarm.result()

    def since_ms(at_ns: int) -> float:
        return round((at_ns - began_ns) / 1e6, 1)

    received = report["assigned"]
    return {
        "workers": workers,
        "assignments": received["replicas"],
        "committed_ms": since_ms(committed_ns),
        "received_p50_ms": since_ms(received["p50_ns"]),
        "received_p99_ms": since_ms(received["p99_ns"]),
        "received_last_ms": since_ms(received["last_ns"]),
        "acknowledged_ms": since_ms(ended_ns),
        "acknowledged_per_second": round(assignments * 1e9 / (ended_ns - began_ns)),
        "server_cpu_seconds": round(cpu_seconds, 2),
        "server_rss_bytes_per_watch": round(received["server_rss_bytes_per_watch"]),
        "reconnects": report["reconnects"]["count"],
    }


def _cpu_seconds(process: psutil.Process) -> float:
    times = process.cpu_times()
    return float(times.user + times.system)


def _wait_room(cluster: LocalCluster, swarm: Future[Any], workers: int) -> None:
    """Wait until the log has what each worker said that it has for replicas."""
    # All that keeps this one from a worker is the label, once the worker runs services.
    nowhere = {"name": "bench", "exec": ["true"], "select": "nowhere"}

    def have_room() -> bool:
        _check_load(swarm)
        reasons = cluster.change("PUT", _SERVICE, nowhere, dry_run=True)["reasons"]
        return any(reason["reason"] == "label" and reason["nodes"] == workers for reason in reasons)

    wait_until(have_room, _READY_SECS, "every worker to have room for replicas", _READY_LOOK_SECS)


def _wait_acknowledged(cluster: LocalCluster, swarm: Future[Any], assignments: int) -> None:
    """Wait until the leader has been told by the workers that all replicas are healthy."""

    def are_ready() -> bool:
        _check_load(swarm)
        return bool(cluster.get("/api/v1/services")["items"][0]["ready"] == assignments)

    wait_until(are_ready, _ACKNOWLEDGE_SECS, "every acknowledgement", _ACKNOWLEDGE_LOOK_SECS)


def _check_load(swarm: Future[Any]) -> None:
    if swarm.done():
        swarm.result()  # It ends by itself with an error alone.

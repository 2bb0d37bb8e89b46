"""One change that assigns replicas to a fleet of watching workers, for `bench dispatch`."""

import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import psutil

from zlayer_native._bridge.load import run_load
from zlayer_native.node.temporary.local_cluster import LocalCluster
from zlayer_native.node.temporary.waiting import wait_until

_SERVICE = "/api/v1/services/bench"
#: Timeouts in seconds for all workers to be ready, and to acknowledge; far more than needed.
_READY_SECS, _ACKNOWLEDGE_SECS = 600.0, 300.0
#: Seconds between polls: of all workers, which is costly for the server, and of one service.
_READY_POLL_SECS, _ACKNOWLEDGE_POLL_SECS = 1.0, 0.1
_SETTINGS = {"log.level": "warning"}


def measure_fleet(workers: int, assignments: int) -> dict[str, Any]:
    """Assign replicas to the load generator's workers, and wait until all have acknowledged.

    Returns:
        Times since the request was sent, and the server's resource use until the last
        acknowledgement.

    Raises:
        CoreError: the workers do not get ready, or do not answer.
        LoadError: the workers can't enrol or connect.
    """
    # Cap the replicas per node, so that every worker gets some.
    per_node = -(-assignments // workers)
    service = {
        "name": "bench",
        "exec": ["true"],
        "replicas": assignments,
        "place": {"max_per_node": per_node},
    }
    with ThreadPoolExecutor(1) as pool, LocalCluster(_SETTINGS) as cluster:
        stop_file = cluster.folder / "over"
        load = {"phase": "paced", "replicas": True, "until_file": str(stop_file)}
        load |= {"seconds": _READY_SECS + _ACKNOWLEDGE_SECS}
        swarm = pool.submit(run_load, cluster.load_options(workers) | load)
        try:
            _wait_inventories(cluster, swarm, workers)
            server = psutil.Process(cluster.server.pid)
            cpu_before, began_ns = _cpu_seconds(server), time.monotonic_ns()
            cluster.change("PUT", _SERVICE, service)
            committed_ns = time.monotonic_ns()
            _wait_acknowledged(cluster, swarm, assignments)
            ended_ns, cpu_seconds = time.monotonic_ns(), _cpu_seconds(server) - cpu_before
        finally:
            stop_file.touch()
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


def _wait_inventories(cluster: LocalCluster, swarm: Future[Any], workers: int) -> None:
    """Wait until the cluster has recorded every worker's inventory (the resources it offers)."""
    # Once a worker has an inventory, only the selector keeps this service off it.
    nowhere = {"name": "bench", "exec": ["true"], "select": "nowhere"}

    def have_inventories() -> bool:
        _check_load(swarm)
        reasons = cluster.change("PUT", _SERVICE, nowhere, dry_run=True)["reasons"]
        return any(reason["reason"] == "label" and reason["nodes"] == workers for reason in reasons)

    wait_until(
        have_inventories, _READY_SECS, "every worker to have room for replicas", _READY_POLL_SECS
    )


def _wait_acknowledged(cluster: LocalCluster, swarm: Future[Any], assignments: int) -> None:
    """Wait until the workers have reported all replicas as healthy to the leader."""

    def are_ready() -> bool:
        _check_load(swarm)
        return bool(cluster.get("/api/v1/services")["items"][0]["ready"] == assignments)

    wait_until(are_ready, _ACKNOWLEDGE_SECS, "every acknowledgement", _ACKNOWLEDGE_POLL_SECS)


def _check_load(swarm: Future[Any]) -> None:
    if swarm.done():
        swarm.result()  # It only ends early with an error.

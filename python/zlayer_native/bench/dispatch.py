"""`zlayerd bench dispatch`: how fast assignments reach workers and start processes."""

import os
import platform
from typing import Any

from zlayer_native.bench.dispatch_fleet import measure_fleet
from zlayer_native.bench.dispatch_processes import measure_processes
from zlayer_native.model.text.text_table import aligned


def measure(*, workers: int, assignments: int, scales: int, replicas: int) -> dict[str, Any]:
    """Assign replicas to many watching workers, then run real ones on one worker.

    Args:
        workers: mTLS workers that watch their assignments; they start no processes.
        assignments: number of replicas to assign to these workers in one change.
        scales: number of changes that each add one replica and wait for its process.
        replicas: number of processes to start on one worker in one change.

    Raises:
        CoreError: a server or worker does not start, or a step times out.
        LoadError: the workers can't enrol or connect.
    """
    return {
        "what": "assignments to watching workers, and processes of one worker",
        "fleet": measure_fleet(workers, assignments),
        **measure_processes(scales, replicas),
        "machine": {"cores": os.cpu_count(), "kernel": platform.release()},
    }


def text(report: dict[str, Any]) -> str:
    """Format the report as text."""
    fleet, scale, replicas = report["fleet"], report["scale"], report["replicas"]
    guard = replicas["guard"]
    rows = [
        ("assignments, to watching workers", f"{fleet['assignments']}, {fleet['workers']}"),
        ("committed after", f"{fleet['committed_ms']:.0f} ms"),
        (
            "received, p50 and last",
            f"{fleet['received_p50_ms']:.0f} and {fleet['received_last_ms']:.0f} ms",
        ),
        ("all acknowledged", f"{fleet['acknowledged_ms']:.0f} ms"),
        ("server CPU", f"{fleet['server_cpu_seconds']:.2f} s"),
        ("server memory per watch", f"{fleet['server_rss_bytes_per_watch'] / 1024:.1f} KiB"),
        (
            f"scale +1 to the process's first byte, {scale['servers']} servers, p50 and p99",
            f"{scale['first_byte_p50_ms']:.2f} and {scale['first_byte_p99_ms']:.2f} ms",
        ),
        (
            "the same process, spawned without a cluster",
            f"{scale['spawn_p50_ms']:.2f} and {scale['spawn_p99_ms']:.2f} ms",
        ),
        (
            "replicas on one worker, all running",
            f"{replicas['count']}, {replicas['running_ms']:.0f} ms",
        ),
        ("all stopped", f"{replicas['stopped_ms']:.0f} ms"),
        (
            "private memory of the guard, and all of it per replica",
            f"{guard['private_bytes'] / 1024:.0f} and"
            f" {guard['rss_bytes_per_replica'] / 1024:.1f} KiB",
        ),
        ("CPU of the guard while nothing happens", f"{guard['idle_cpu_percent']:.1f} %"),
    ]
    return "\n".join(aligned(rows))

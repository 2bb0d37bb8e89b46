"""Measurement of `zlayerd bench raft`."""

import os
import platform
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, Literal

from zlayer_native.bench.raft_cluster import RaftCluster
from zlayer_native.bench.stats import fdatasync_us, quantile
from zlayer_native.model.generated.views import CommitStages
from zlayer_native.model.text.text_table import aligned

#: The stages of a commit in order, each with the field of the leader's status that has its total
#: time.
_STAGES: Final[
    dict[str, Literal["engine_us", "log_us", "others_us", "apply_us", "hand_over_us"]]
] = {
    "engine": "engine_us",
    "own log": "log_us",
    "other servers": "others_us",
    "apply": "apply_us",
    "hand-over": "hand_over_us",
}

#: Time from one write to the next while leaders are killed, milliseconds.
_PACE_MS = 5.0


def measure(
    *, servers: int, in_flight: Sequence[int], value_bytes: int, seconds: float, kills: int
) -> dict[str, Any]:
    """Start servers, commit inside the leader's process, kill leaders, stop the servers.

    Raises:
        CoreError: the servers don't start or don't agree.
        LoadError: a commit failed under load.
    """
    # Measure the disk before and after, and keep the faster result: a starting server slows it by
    # filling its segments.
    folder = Path(tempfile.gettempdir())
    disks = [fdatasync_us(folder)]
    with RaftCluster(servers) as cluster:
        leader = cluster.wait_leader()
        elections = leader.request("status")["elections"]
        loads = []
        for depth in in_flight:
            before = leader.request("status")["log"]["commit_stages"]
            load = leader.request(
                "load",
                kind="in_flight",
                in_flight=depth,
                value_bytes=value_bytes,
                seconds=seconds,
                warm_up_seconds=min(1.0, seconds),
                server_pids=cluster.pids,
            )
            after = leader.request("status")["log"]["commit_stages"]
            loads.append({**load, "stages_us": mean_stages_us(before, after)})
        status = leader.request("status")
        report = {
            "what": "durable commits, driven inside the leader's process",
            "servers": servers,
            "value_bytes": value_bytes,
            "loads": loads,
            "log_fsync_p50_us": status["log"]["fsync_p50_us"],
            "elections_under_load": status["elections"] - elections,
            "failover": _failover(cluster, kills, value_bytes) if kills else None,
        }
    disks.append(fdatasync_us(folder))
    disk = min(disks, key=lambda times: times["p50"])
    return {
        **report,
        "fdatasync_us": disk,
        "one_in_fdatasyncs": in_fdatasyncs(loads, disk["p50"]),
        "machine": {"cores": os.cpu_count(), "kernel": platform.release()},
    }


def mean_stages_us(before: CommitStages, after: CommitStages) -> dict[str, float]:
    """Return the mean time of each commit stage between two samples, in microseconds."""
    sums = {name: after[key] - before[key] for name, key in _STAGES.items()}
    commits = max(1, after["commits"] - before["commits"])
    return {name: round(us / commits, 1) for name, us in sums.items()}


def in_fdatasyncs(loads: Sequence[dict[str, Any]], fdatasync_p50_us: float) -> float | None:
    """Return the median time of a single commit, as a multiple of the disk's sync time.

    The result is None if none of `loads` was measured with just one write in flight.
    """
    alone = (load["p50_ms"] for load in loads if load["in_flight"] == 1)
    p50_ms = next(alone, None)
    return None if p50_ms is None else round(p50_ms * 1000 / fdatasync_p50_us, 2)


def _failover(cluster: RaftCluster, kills: int, value_bytes: int) -> dict[str, Any]:
    for server in cluster.servers:
        server.request("write", every_ms=_PACE_MS, value_bytes=value_bytes)
    return failover_figures([cluster.fail_over() for _ in range(kills)])


def failover_figures(seconds: Sequence[float]) -> dict[str, Any]:
    """Summarize failover times: `kills`, `p50_s`, `p99_s`, `max_s`, and all of them in order."""
    return {
        "kills": len(seconds),
        "p50_s": round(quantile(seconds, 0.5), 3),
        "p99_s": round(quantile(seconds, 0.99), 3),
        "max_s": round(max(seconds), 3),
        "rounds_s": [round(value, 3) for value in seconds],
    }


def text(report: dict[str, Any], *, breakdown: bool = False) -> str:
    """Format the report as text; `breakdown` adds the time of each commit stage."""
    head = ("in flight", "commits/s", "p50 ms", "p99 ms", "CPU-s per 1,000")
    rows = [
        (
            f"{load['in_flight']}",
            f"{load['commits_per_second']:.0f}",
            f"{load['p50_ms']:.2f}",
            f"{load['p99_ms']:.2f}",
            f"{load['cpu_seconds_per_1000']:.3f}",
        )
        for load in report["loads"]
    ]
    lines = aligned([head, *rows], right=True, width_min=15)
    if breakdown:
        lines += ["", "mean time of a commit in each stage, ms"]
        stages = [
            (f"{load['in_flight']}", *(f"{us / 1000:.3f}" for us in load["stages_us"].values()))
            for load in report["loads"]
        ]
        lines += [*aligned([("in flight", *_STAGES), *stages], right=True, width_min=15), ""]
    lines.append(f"one fdatasync of this disk: {report['fdatasync_us']['p50']:.0f} us")
    if (failover := report["failover"]) is not None:
        lines.append(
            f"leader killed {failover['kills']} times, writes again after"
            f" p50 {failover['p50_s']:.2f} s, p99 {failover['p99_s']:.2f} s"
        )
    return "\n".join(lines)

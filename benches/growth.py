"""How the cluster's figures grow with workers, values and servers.

Each point is a cluster of its own: workers that stay connected over mTLS, and values. One of the
three numbers changes at a time, the others stay at `BASE`. The result, in `benches/results/`, has
all points, and of each figure the slope on logarithmic scales: 0 does not grow, 1 grows in
proportion. `docs/performance.md` shows them.
"""

import argparse
import datetime
import json
import math
import statistics
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any

import psutil

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.client_stores import Ours, commits  # noqa: E402 - after the path is set
from benches.peers.provenance import commit, machine, require_optimised_core  # noqa: E402
from benches.peers.turns import attempt  # noqa: E402
from benches.peers.waiting import wait, wait_quiet  # noqa: E402
from tests.cluster.support.ledger import now  # noqa: E402
from tests.cluster.support.servers import OneServer, Servers, servers  # noqa: E402
from tests.cluster.support.swarm import Swarm  # noqa: E402
from tests.cluster.support.write_load import WriteLoad  # noqa: E402
from zlayer_native._bridge.load import run_load  # noqa: E402

#: What the others are while one changes.
BASE = {"workers": 1000, "values": 10_000, "servers": 3}
POINTS = {
    "workers": [100, 1000, 10_000],
    "values": [1000, 10_000, 100_000],
    "servers": [1, 3, 5, 7],
}
VALUE_BYTES = 100
#: Nodes that the API lists at once.
PAGE = 1000
IN_FLIGHT = 64
#: Fewest servers of which one may fail.
QUORUM_SERVERS = 3
#: Times that a snapshot is taken; the median counts.
SNAPSHOTS = 3
#: Writers at the HTTP API while leaders are killed, and seconds between two writes of each.
WRITERS, PAUSE_SECS = 4, 0.06
#: Writes that are acknowledged before a kill: the load is steady.
STEADY = 20
FIGURES = (
    "beats_per_cpu_second",
    "commits_per_second",
    "commit_cpu_seconds_per_1000",
    "leader_rss_mib",
    "snapshot_ms",
    "failover_ms",
)
CLUSTER = {
    "max_heartbeats_per_second": 50,
    # In turn, a connection says more than a worker would.
    "worker_limits": {"beats_per_second_per_worker": 0, "bytes_per_second_per_worker": 0},
}


def measure(args: argparse.Namespace, at: Mapping[str, int]) -> dict[str, Any]:
    """Return the figures of one cluster, whose size `at` has as `BASE` does."""
    busy = wait_quiet(args.patience)
    workers, has_quorum = at["workers"], at["servers"] >= QUORUM_SERVERS
    with (
        tempfile.TemporaryDirectory(dir=args.dir) as folder,
        servers(Path(folder), at["servers"], real_times=True, **CLUSTER) as running,
    ):
        store = Ours(running, Path(folder), at="leader")
        with store.client("fill", at["values"], VALUE_BYTES) as client:
            client.hear()
        token = running.token(uses=workers).read_text().strip()
        with Swarm(running, workers, token) as swarm:
            wait_connected(running, swarm, workers)
            puts = commits(store, IN_FLIGHT, VALUE_BYTES, args.seconds)
            figures = {
                "commits_per_second": puts["commits_per_second"],
                "commit_cpu_seconds_per_1000": puts["server_cpu_s_per_1000"],
                "leader_rss_mib": psutil.Process(leader_pid(running)).memory_info().rss >> 20,
                "snapshot_ms": snapshot_ms(running),
                "failover_ms": failover_ms(running, swarm, workers, args.kills)
                if has_quorum
                else None,
            }
        beats = beats_in_turn(running, workers, args.seconds)
    figures["beats_per_cpu_second"] = round(beats["heartbeats_per_cpu_second"])
    return {**at, "busy_before": busy, **figures}


def leader_pid(running: Servers) -> int:
    process = running.leader().process
    assert process is not None
    return process.pid


def node_ids(server: OneServer) -> list[int]:
    """Return the ids of all workers, page by page."""
    found: list[int] = []
    last = 0
    while page := server.get("/api/v1/cluster/nodes", limit=PAGE, after=last)["items"]:
        found += [node["id"] for node in page]
        last = found[-1]
    return found


def beats_in_turn(running: Servers, workers: int, seconds: int) -> dict[str, Any]:
    """Let the same workers come back to the leader, and beat there as fast as it answers."""
    leader = running.leader()
    authority = leader.data / "cluster"
    return run_load(
        {
            "kind": "enroll_and_run",
            "server": leader.workers,
            "cluster_id": leader.status()["cluster_id"],
            "ca_pem": (authority / "ca.pem").read_text(),
            "identities": {
                "ca_key_pem": (authority / "ca.key").read_text(),
                "node_ids": node_ids(leader),
            },
            "workers": workers,
            "phase": "in_turn",
            "in_turn_seconds": seconds,
            "server_pid": leader_pid(running),
            "timeout_seconds": max(120.0, workers / 10),
        }
    )


def wait_connected(running: Servers, swarm: Swarm, workers: int) -> None:
    def connected() -> bool:
        swarm.check()
        return bool(running.leader().status()["workers"]["connected"] == workers)

    wait(connected, f"{workers} workers are not connected", within=300)


def snapshot_ms(running: Servers) -> float:
    """Return the median time in which the leader writes a backup of its state and sends it."""
    took = []
    for _ in range(SNAPSHOTS):
        began = time.perf_counter()
        running.leader().client.get("/api/v1/raft/snapshot").raise_for_status()
        took.append((time.perf_counter() - began) * 1000)
    return round(statistics.median(took), 1)


def failover_ms(running: Servers, swarm: Swarm, workers: int, kills: int) -> float:
    """Return the median time from a leader's death to the first write that was sent later."""
    took = []
    with WriteLoad(running, writers=WRITERS, pause=PAUSE_SECS) as load:
        for _ in range(kills):
            load.ledger.wait_count(load.ledger.count() + STEADY, within=60)
            leader = running.leader()
            killed = now()
            leader.kill()
            took.append(load.ledger.first_sent_after(now(), within=60).ended - killed)
            running.restart(leader)
            wait_connected(running, swarm, workers)
    return round(statistics.median(took) * 1000, 1)


def slopes(points: Sequence[Mapping[str, Any]], by: str) -> dict[str, dict[str, Any]]:
    """Return for each figure the slope on logarithmic scales.

    `all` is that of the line through all points by least squares, `steps` are those from each point
    to the next one.
    """
    found = {}
    for figure in FIGURES:
        known = [
            (math.log10(point[by]), math.log10(point[figure])) for point in points if point[figure]
        ]
        if len(known) > 1:
            steps = [(b[1] - a[1]) / (b[0] - a[0]) for a, b in pairwise(known)]
            line = statistics.linear_regression(*zip(*known, strict=True))
            found[figure] = {
                "all": round(line.slope, 2),
                "steps": [round(step, 2) for step in steps],
            }
    return found


def main() -> None:
    """Measure all points, write the result file and print the slopes."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=4, help="of beats, and of commits")
    parser.add_argument("--kills", type=int, default=5, help="leaders killed at each point")
    parser.add_argument("--most", type=int, default=100_000, help="leave out greater numbers")
    parser.add_argument("--patience", type=float, default=20, help="seconds to wait for quiet")
    parser.add_argument("--dir", type=Path, default=None, help="where the data is; not a tmpfs")
    parser.add_argument("--out", type=Path, default=None)
    args = parser.parse_args()
    require_optimised_core()

    failed: list[str] = []
    # The base is a point of each of the three.
    measured: dict[tuple[int, ...], dict[str, Any] | None] = {}
    growth = {}
    for by, numbers in POINTS.items():
        points = []
        for at in ({**BASE, by: number} for number in numbers if number <= args.most):
            key = tuple(at.values())
            if key not in measured:
                measured[key] = attempt(str(at), failed, partial(measure, args, at))
                print(json.dumps(measured[key]), file=sys.stderr)
            if point := measured[key]:
                points.append(point)
        growth[by] = {"points": points, "slopes": slopes(points, by)}
    report = {
        "what": "figures of clusters by the number of their workers, values and servers",
        "command": "python benches/growth.py " + " ".join(sys.argv[1:]),
        "commit": commit(),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": machine(),
        "growth": growth,
        "failed": failed,
    }
    out = args.out or ROOT / "benches" / "results" / f"growth-{report['date']}.json"
    out.write_text(json.dumps(report, indent=2) + "\n")
    for by, found in growth.items():
        print(by, json.dumps(found["slopes"]))
    for each in failed:
        print(each)


if __name__ == "__main__":
    main()

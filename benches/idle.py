"""What a server and a worker daemon cost while nothing happens: memory, processor time, threads.

One server, then three, each time with one worker that has enrolled with a token. Prints one JSON
object, of which `repeated.py` makes a result file. Root alone may read the memory of a daemon.
"""

import argparse
import json
import os
import sys
import time
from pathlib import Path
from typing import Any

import psutil

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.waiting import wait  # noqa: E402 - after the path is set
from zlayer_native.node.temporary.local_cluster import LocalCluster  # noqa: E402

#: Seconds until what a start leaves behind is over: first samples, a look at the labels.
SETTLE_SECS = 15.0
WORKER = "worker-1"


def memory(pid: int) -> dict[str, float]:
    """Return the memory of a process in MB: its share of what several map, and its parts."""
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()[1:]
    kib = {key: int(value.split()[0]) for key, _, value in (line.partition(":") for line in lines)}
    parts = {"pss_mb": "Pss", "heap_mb": "Pss_Anon", "files_mb": "Pss_File", "rss_mb": "Rss"}
    return {name: round(kib[field] * 1024 / 1e6, 1) for name, field in parts.items()}


def cpu_secs(pid: int) -> float:
    """Return the processor time of a process."""
    times = psutil.Process(pid).cpu_times()
    return float(times.user + times.system)


def measure(servers: int, seconds: float) -> dict[str, Any]:
    """Start so many servers and a worker; return what each process costs once it is idle."""
    with LocalCluster(servers=servers) as cluster:
        cluster.start_workers([WORKER])

        def is_ready() -> bool:
            nodes = cluster.get("/api/v1/cluster/nodes")["items"]
            return any(node["name"] == WORKER and node["state"] == "Ready" for node in nodes)

        wait(is_ready, "the worker is not Ready")
        time.sleep(SETTLE_SECS)
        pids = {"server": cluster.server.pid, "worker": cluster.workers[WORKER].pid}
        pids |= {f"server {number}": one.pid for number, one in enumerate(cluster.joined, start=2)}
        before = {name: cpu_secs(pid) for name, pid in pids.items()}
        began = time.monotonic()
        time.sleep(seconds)
        took = time.monotonic() - began
        return {
            name: {
                **memory(pid),
                "cpu_percent": round(100 * (cpu_secs(pid) - before[name]) / took, 2),
                "threads": psutil.Process(pid).num_threads(),
            }
            for name, pid in pids.items()
        }


def main() -> None:
    """Measure one server and its worker, then three servers."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=15, help="of each measurement")
    parser.add_argument("--alone", action="store_true", help="leave out the three servers")
    args = parser.parse_args()
    if os.geteuid() != 0:
        raise SystemExit("only root may read the memory of a daemon")
    alone = measure(1, args.seconds)
    three = {} if args.alone else measure(3, args.seconds)
    of_three = [figures for name, figures in three.items() if name.startswith("server")]
    print(json.dumps({**alone, "of_three": of_three}))


if __name__ == "__main__":
    main()

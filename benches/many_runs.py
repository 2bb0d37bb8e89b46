"""Whether a run costs more when many are kept, and whether all that they leave goes away.

One server and one worker. Each run is a temporary job that writes a file and a line, as
`zlayerd run` would make it. All stay listed until the last has ended; then they are removed.
The first and the last tenth of the runs are compared. Prints one JSON object. The exit code is 1 if
the last cost over 1.5 times as much, if the worker keeps a file, or if the server keeps too much.

With --keep, each run is removed once so many newer ones have begun. The server's heap after all
runs is compared with that after a tenth of them, and the exit code is 1 if it is over 1.2 of that.
"""

import argparse
import contextlib
import json
import os
import sys
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psutil

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from zlayer_native.node.temporary.local_cluster import LocalCluster  # noqa: E402 - after the path is set

WORKER = "worker-1"
JOB = {"exec": ["sh", "-c", "echo result >out; echo done"], "temporary": True, "keep_for": "1d"}
RATIO_MAX, HEAP_RATIO_MAX = 1.5, 1.2
WARM_UP_RUNS, RUNS_MAX = 50, 90_000
#: What a server may keep after the runs are gone: the log entries of two snapshots with their
#: index, the events, and partly used pages.
SERVER_GROWTH_MAX_MIB = 64
#: Seconds that a run may take, and that the worker may take to delete what it keeps.
RUN_SECS, CLEAN_SECS = 120, 300


class Bench:
    """A cluster with one worker, and the runs on it."""

    def __init__(self, cluster: LocalCluster, at_once: int) -> None:
        self._cluster, self._at_once = cluster, at_once
        self._kept = cluster.folder / WORKER / "worker" / "services"
        cluster.start_workers([WORKER])
        self._each(self._run, range(-WARM_UP_RUNS, 0))
        self._processes = {
            "server": psutil.Process(cluster.server.pid),
            "worker": psutil.Process(cluster.workers[WORKER].pid),
            "guard": self._guard(),
        }

    def cost(self, numbers: range) -> dict[str, float]:
        """Make runs; return the milliseconds of each: elapsed, and of each process's CPU."""
        before = self._times()
        self._each(self._run, numbers)
        after = self._times()
        return {key: round((after[key] - before[key]) * 1000 / len(numbers), 3) for key in after}

    def churn(self, numbers: range, keep: int) -> None:
        """Make runs, and with each remove the one that is `keep` runs older."""

        def replace(number: int) -> None:
            self._run(number)
            if number >= keep:
                self._cluster.change("DELETE", _path(number - keep), None)

        self._each(replace, numbers)

    def remove(self, numbers: range) -> float:
        """Remove jobs; return the seconds from then until the worker keeps nothing of any."""
        self._each(lambda number: self._cluster.change("DELETE", _path(number), None), numbers)
        began = time.monotonic()
        while any(any(folder.iterdir()) for folder in self._folders()):
            if time.monotonic() - began > CLEAN_SECS:
                break
            time.sleep(0.5)
        return round(time.monotonic() - began, 1)

    def holdings(self) -> dict[str, float]:
        """Return what the worker has on disk for runs, and the memory of each process."""
        blocks = []
        for path in (path for folder in self._folders() for path in folder.rglob("*")):
            with contextlib.suppress(FileNotFoundError):  # The last lanes are still ending.
                blocks.append(path.lstat().st_blocks)
        return {
            "worker_files": len(blocks),
            "worker_disk_kib": sum(blocks) // 2,
            **{f"{name}_heap_mib": self.heap_mib(name) for name in self._processes},
        }

    def heap_mib(self, name: str) -> float:
        """Return the memory of a process, without that of files."""
        found = self._processes[name].memory_info()
        return round(float(found.rss - found.shared) / 2**20, 1)

    def _folders(self) -> list[Path]:
        return [path for path in self._kept.iterdir() if path.is_dir()]

    def _each(self, work: Callable[[int], object], numbers: Iterable[int]) -> None:
        with ThreadPoolExecutor(self._at_once) as pool:
            list(pool.map(work, numbers))

    def _run(self, number: int) -> None:
        revision = self._cluster.change("PUT", _path(number), JOB)["revision"]
        deadline = time.monotonic() + RUN_SECS
        while time.monotonic() < deadline:
            job = self._cluster.get(_path(number), after_revision=revision, wait_ms=10_000)
            if job["run"]["state"] == "succeeded":
                return
            revision = job["revision"]
        raise SystemExit(f"run {number} has not succeeded within {RUN_SECS} s: {job['run']}")

    def _times(self) -> dict[str, float]:
        cpu = {name: sum(one.cpu_times()[:2]) for name, one in self._processes.items()}
        return {**cpu, "elapsed": time.monotonic()}

    def _guard(self) -> psutil.Process:
        words = ["run", "--dir", str(self._kept)]
        found = psutil.process_iter(["cmdline"])
        return next(one for one in found if (one.info["cmdline"] or [])[1:4] == words)


def _path(number: int) -> str:
    return f"/api/v1/jobs/run-{number + WARM_UP_RUNS}"


def measure(runs: int, at_once: int) -> dict[str, Any]:
    """Make the runs, and remove them."""
    tenth = runs // 10
    with LocalCluster() as cluster:
        bench = Bench(cluster, at_once)
        before = bench.holdings()
        first = bench.cost(range(tenth))
        bench.cost(range(tenth, runs - tenth))
        last = bench.cost(range(runs - tenth, runs))
        at_peak = bench.holdings()
        clean_secs = bench.remove(range(-WARM_UP_RUNS, runs))
        return {
            "runs": runs,
            "at_once": at_once,
            "load": round(os.getloadavg()[0], 1),
            "first_ms": first,
            "last_ms": last,
            "last_over_first": {key: round(last[key] / max(first[key], 1e-3), 2) for key in first},
            "before": before,
            "at_peak": at_peak,
            "after": bench.holdings(),
            "clean_secs": clean_secs,
        }


def measure_churn(runs: int, at_once: int, keep: int) -> dict[str, Any]:
    """Make the runs with equally many kept, and note the server's heap after each tenth."""
    heaps = []
    with LocalCluster() as cluster:
        bench = Bench(cluster, at_once)
        for tenth in range(10):
            numbers = range(runs * tenth // 10, runs * (tenth + 1) // 10)
            bench.churn(numbers, keep)
            heaps.append(bench.heap_mib("server"))
            print(f"{numbers.stop} runs: {heaps[-1]} MiB", file=sys.stderr)
    figures = {"server_heap_mib": heaps, "last_over_first": round(heaps[-1] / heaps[0], 2)}
    return {"runs": runs, "at_once": at_once, "keep": keep, **figures}


def main() -> None:
    """Measure, and print the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=20_000, help="number of runs")
    parser.add_argument("--at-once", type=int, default=4, help="runs under way at a time")
    parser.add_argument("--keep", type=int, help="runs that stay listed; default: all")
    args = parser.parse_args()
    if args.keep is not None:
        if not (1 <= args.at_once <= 64 and 100 <= args.keep <= min(args.runs // 10, RUNS_MAX)):
            parser.error("--keep must be 100 to a tenth of --runs, and --at-once 1 to 64")
        result = measure_churn(args.runs, args.at_once, args.keep)
        print(json.dumps(result))
        raise SystemExit(result["last_over_first"] > HEAP_RATIO_MAX)
    if not (100 <= args.runs <= RUNS_MAX and 1 <= args.at_once <= 64):
        parser.error(f"--runs must be 100 to {RUNS_MAX}, and --at-once 1 to 64")
    result = measure(args.runs, args.at_once)
    print(json.dumps(result))
    growth = result["after"]["server_heap_mib"] - result["before"]["server_heap_mib"]
    is_dearer = max(result["last_over_first"].values()) > RATIO_MAX
    if is_dearer or result["after"]["worker_files"] or growth > SERVER_GROWTH_MAX_MIB:
        raise SystemExit(1)


if __name__ == "__main__":
    main()

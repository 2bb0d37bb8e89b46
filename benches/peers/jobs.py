"""Jobs beside HyperQueue and `xargs -P`, in turns in one run.

    rate      many tasks of /bin/true, a few at a time on one worker of three servers
    run       `zlayerd run -- true` from end to end, beside `zlayerd status`
    declare   a job of a million tasks: time to its acknowledgement, and a server's memory
    queue     changes of a service while tasks that don't fit are waiting, and while none are

HyperQueue has one server without a journal, and discards the tasks' output. The result is in
`benches/results/`.
"""

import argparse
import contextlib
import datetime
import itertools
import json
import multiprocessing
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any

import psutil

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from benches.peers.provenance import commit, machine, require_optimised_core  # noqa: E402
from benches.peers.turns import in_turns, ratios, spread  # noqa: E402 - after the path is set
from benches.peers.waiting import wait, wait_quiet  # noqa: E402
from zlayer_native.node.temporary.local_cluster import LocalCluster  # noqa: E402

TRUE = "/bin/true"
#: More than any worker has.
TOO_MUCH = {"memory": "100000GiB"}

_numbers = itertools.count(1)


def submit(cluster: LocalCluster, **keys: Any) -> str:
    """Declare a new job of /bin/true; return its path in the API."""
    path = f"/api/v1/jobs/bench-{next(_numbers)}"
    cluster.change("PUT", path, {"exec": [TRUE], **keys})
    return path


def remove(cluster: LocalCluster, path: str) -> None:
    cluster.change("DELETE", path, None)
    wait(lambda: not cluster.get("/api/v1/jobs")["items"], "a job is not removed")


def seconds(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def ours(cluster: LocalCluster, tasks: int, parallel: int) -> float:
    """Return the seconds from a job's declaration until all its outcomes are committed."""
    began = time.perf_counter()
    path = submit(cluster, count=tasks, parallel=parallel)
    job = cluster.get(path)
    while job["run"]["ended_ms"] is None:
        job = cluster.get(path, after_revision=job["revision"], wait_ms=5000, max_lanes=0)
    took = time.perf_counter() - began
    if job["run"]["succeeded"] != tasks:
        raise SystemExit(f"not all tasks have succeeded: {job['run']}")
    remove(cluster, path)
    return took


def hyperqueue(tasks: int, parallel: int) -> float:
    """Return the seconds from submission to the end, in a process that takes its threads along."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        return pool.submit(_hyperqueue, tasks, parallel).result()


def _hyperqueue(tasks: int, parallel: int) -> float:
    os.environ["TQDM_DISABLE"] = "1"
    from hyperqueue import Job
    from hyperqueue import cluster as hq

    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.chdir(folder),
        hq.LocalCluster(folder, hq.WorkerConfig(cores=parallel)) as cluster,
    ):
        client, first, job = cluster.client(), Job(), Job()
        first.program([TRUE], stdout=None, stderr=None)
        client.wait_for_jobs([client.submit(first)])  # Its worker has connected.
        for _ in range(tasks):
            job.program([TRUE], stdout=None, stderr=None)
        return seconds(lambda: client.wait_for_jobs([client.submit(job)]))


def xargs(tasks: int, parallel: int) -> float:
    command = ["xargs", "-n1", f"-P{parallel}", TRUE]
    return seconds(lambda: subprocess.run(command, input=b"x\n" * tasks, check=True))


def rate(cluster: LocalCluster, args: argparse.Namespace, failed: list[str]) -> dict[str, Any]:
    def measured(run: Callable[[int, int], float]) -> dict[str, float]:
        busy = wait_quiet(args.patience)
        return {"per_second": args.tasks / run(args.tasks, args.parallel), "busy_before": busy}

    peers: dict[str, Callable[[int, int], float]] = {"hyperqueue": hyperqueue, "xargs": xargs}
    runs = {"zlayer": partial(ours, cluster), **{name: peers[name] for name in args.peers}}
    rounds = in_turns(
        {name: partial(measured, run) for name, run in runs.items()}, args.rounds, failed
    )
    return {
        "tasks": args.tasks,
        "parallel": args.parallel,
        "per_second": {
            name: spread(one["per_second"] for one in of if one) for name, of in rounds.items()
        },
        "ours_over": {
            name: ratios(rounds["zlayer"], rounds[name], "per_second") for name in args.peers
        },
        "rounds": rounds,
    }


def run(cluster: LocalCluster, args: argparse.Namespace, failed: list[str]) -> dict[str, Any]:
    program = Path(sys.executable).with_name("zlayerd")
    access = {"ZLAYER_ADDR": cluster.addresses.api, "ZLAYER_TOKEN_FILE": str(cluster.token_file)}
    call = partial(subprocess.run, env=os.environ | access, check=True, capture_output=True)

    def timed(*words: str) -> float:
        time.sleep(0.3)  # The cluster is idle again.
        return 1000 * seconds(lambda: call([program, *words]))

    runs = {"run": partial(timed, "run", "--", "true"), "status": partial(timed, "status")}
    rounds = in_turns(runs, args.samples, failed)
    for job in cluster.get("/api/v1/jobs")["items"]:
        cluster.change("DELETE", f"/api/v1/jobs/{job['name']}", None)
    pairs = zip(rounds["run"], rounds["status"], strict=True)
    return {
        "ms": {name: spread(filter(None, of)) for name, of in rounds.items()},
        "more_than_status_ms": spread(own - status for own, status in pairs if own and status),
    }


def declare(cluster: LocalCluster, args: argparse.Namespace, _: list[str]) -> dict[str, Any]:
    servers = [psutil.Process(server.pid) for server in cluster.servers.values()]
    answered_ms, grown = [], []
    for _round in range(args.rounds):
        before = [server.memory_info().rss for server in servers]
        began = time.perf_counter()
        path = submit(cluster, count=args.declared, parallel=args.parallel)
        answered_ms.append(1000 * (time.perf_counter() - began))
        time.sleep(1)  # The followers have it, and tasks run.
        after = [server.memory_info().rss for server in servers]
        grown.append(max(now - was for now, was in zip(after, before, strict=True)) / 2**20)
        remove(cluster, path)
    return {
        "tasks": args.declared,
        "acknowledged_ms": spread(answered_ms),
        "server_growth_mib": spread(grown),
    }


def queue(cluster: LocalCluster, args: argparse.Namespace, failed: list[str]) -> dict[str, Any]:
    service, sizes = "/api/v1/services/bench", itertools.cycle([2, 1])

    def change() -> None:
        cluster.change("PUT", service, {"exec": ["sleep", "1000"], "replicas": next(sizes)})

    def changes(waiting: int) -> dict[str, float]:
        path = submit(cluster, count=waiting, resources=TOO_MUCH) if waiting else None
        times = []
        for _ in range(args.samples):
            time.sleep(0.05)
            times.append(1000 * seconds(change))
        if path is not None:
            remove(cluster, path)
        return {"ms": statistics.median(times)}

    change()
    runs = {"with": partial(changes, args.waiting), "without": partial(changes, 0)}
    rounds = in_turns(runs, args.rounds, failed)
    cluster.change("DELETE", service, None)
    return {
        "waiting": args.waiting,
        "change_ms": {name: spread(one["ms"] for one in of if one) for name, of in rounds.items()},
        "with_over_without": ratios(rounds["with"], rounds["without"], "ms"),
    }


#: `declare` is first: memory that an earlier row has left to the allocator would hide its own.
ROWS = {"declare": declare, "rate": rate, "run": run, "queue": queue}


def main() -> None:
    """Run the comparison and write the result file."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=list(ROWS))
    peers = ["hyperqueue", "xargs"]
    parser.add_argument("--peers", nargs="*", choices=peers, default=peers)
    parser.add_argument("--tasks", type=int, default=20_000)
    parser.add_argument("--parallel", type=int, default=4)
    parser.add_argument("--declared", type=int, default=1_000_000)
    parser.add_argument("--waiting", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--samples", type=int, default=15, help="of the rows run and queue")
    parser.add_argument("--patience", type=float, default=20, help="seconds to wait for quiet")
    parser.add_argument("--out", type=Path, help="default: benches/results/jobs-DATE.json")
    args = parser.parse_args()
    require_optimised_core()
    versions = {"commit": commit()}
    if "hyperqueue" in args.peers:
        versions["hyperqueue"] = version("hyperqueue")
    failed: list[str] = []
    rows = {}
    with LocalCluster(servers=3) as cluster:
        cluster.start_workers(["worker"])
        ours(cluster, 1, 1)  # The worker has enrolled, and has a guard.
        for name in args.rows:
            rows[name] = ROWS[name](cluster, args, failed)
            print(name, json.dumps(rows[name]), file=sys.stderr)
    report = {
        "what": "jobs on three servers and one worker, beside HyperQueue and xargs",
        "command": " ".join(["python benches/peers/jobs.py", *sys.argv[1:]]),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": machine(),
        "versions": versions,
        **rows,
        "failed": failed,
    }
    out = args.out or ROOT / "benches" / "results" / f"jobs-{report['date']}.json"
    out.write_text(json.dumps(report, indent=1) + "\n")
    print(out)


if __name__ == "__main__":
    main()

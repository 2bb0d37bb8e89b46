"""Separate runs of /bin/true, each submitted and awaited, four at a time as by `make -j4`.

    connect   through one `zl.connect()`           nomad    batch jobs over one HTTP client
    command   `zlayerd run`                        slurm    `srun`
    array     tasks of one job, for scale

Each system has one server that keeps its state on disk, and one worker. Slurm has the settings of
its guide to high throughput that apply without accounting. Nomad runs `raw_exec` without logs,
and collects no garbage meanwhile. The result is in `benches/results/`.
"""

import argparse
import asyncio
import contextlib
import datetime
import itertools
import json
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import httpx

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

import zlayer_native as zl  # noqa: E402 - after the path is set
from benches.peers import jobs, provenance, sandboxed  # noqa: E402
from benches.peers.turns import in_turns, ratios, spread  # noqa: E402
from benches.peers.waiting import wait  # noqa: E402
from zlayer_native.node.temporary.local_cluster import LocalCluster  # noqa: E402

AT_ONCE, ARRAY_TASKS = 4, 4_000

_SLURM_TUNING = """
SchedulerType=sched/builtin
PriorityType=priority/basic
SchedulerParameters=batch_sched_delay=0,sched_min_interval=0
JobAcctGatherType=jobacct_gather/none
SlurmctldDebug=error
SlurmdDebug=error
"""
_NOMAD = {
    "bind_addr": "127.0.0.1",
    "advertise": dict.fromkeys(("http", "rpc", "serf"), "127.0.0.1"),
    "disable_update_check": True,
    "log_level": "ERROR",
    "server": {"enabled": True, "bootstrap_expect": 1},
    "client": {
        "enabled": True,
        "network_interface": "lo",
        "cpu_total_compute": 4000,
        "gc_max_allocs": 100_000,
        "gc_disk_usage_threshold": 100,
        "options": {
            "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
        },
    },
    "consul": dict.fromkeys(("auto_advertise", "server_auto_join", "client_auto_join"), False),
    "plugin": {"raw_exec": {"config": {"enabled": True}}},
}

_names = map("run-{}".format, itertools.count())


def in_threads(one_run: Callable[[], object], seconds: float) -> float:
    """Return the runs a second."""

    def repeat(_: int) -> float:
        began, count = time.monotonic(), 0
        while (took := time.monotonic() - began) < seconds:
            one_run()
            count += 1
        return count / took

    with ThreadPoolExecutor(AT_ONCE) as pool:
        return sum(pool.map(repeat, range(AT_ONCE)))


async def connected(seconds: float) -> float:
    """Return the runs a second."""

    async def repeat() -> float:
        began, count = time.monotonic(), 0
        while (took := time.monotonic() - began) < seconds:
            job = {"name": next(_names), "exec": [jobs.TRUE], "temporary": True}
            await cluster.jobs.wait(await cluster.jobs.apply(job))
            count += 1
        return count / took

    async with zl.connect() as cluster:
        return sum(await asyncio.gather(*(repeat() for _ in range(AT_ONCE))))


async def array() -> float:
    """Return the tasks a second."""
    job = {"name": next(_names), "exec": [jobs.TRUE], "count": ARRAY_TASKS, "parallel": AT_ONCE}
    async with zl.connect() as cluster:
        began = time.monotonic()
        await cluster.jobs.wait(await cluster.jobs.apply(job))
        return ARRAY_TASKS / (time.monotonic() - began)


@contextlib.contextmanager
def nomad(folder: Path) -> Iterator[Callable[[], None]]:
    """Run Nomad, and yield what makes one run there."""

    def one_run() -> None:
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": jobs.TRUE}}
        task |= {"LogConfig": {"Disabled": True}, "Resources": {"CPU": 10, "MemoryMB": 64}}
        job = {"ID": next(_names), "Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
        answer, states = api.put("/jobs", json={"Job": job}).raise_for_status(), set()
        while "complete" not in states:
            after = {"index": answer.headers["X-Nomad-Index"]}
            answer = api.get(f"/job/{job['ID']}/allocations", params=after)
            if "failed" in (states := {one["ClientStatus"] for one in answer.json()}):
                raise SystemExit(f"a run in Nomad has failed: {answer.text}")

    def is_ready() -> bool:
        with contextlib.suppress(httpx.TransportError):
            return '"Status":"ready"' in api.get("/nodes").text
        return False

    config = folder / "nomad.json"
    config.write_text(json.dumps({**_NOMAD, "data_dir": str(folder / "nomad")}))
    with (
        sandboxed.daemon(folder, "nomad", "agent", "-config", str(config)),
        httpx.Client(base_url="http://127.0.0.1:4646/v1", timeout=60, trust_env=False) as api,
    ):
        wait(is_ready, "Nomad has no node")
        yield one_run


def main() -> None:
    """Run the comparison and write the result file."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=4, help="of each turn")
    args = parser.parse_args()
    provenance.require_optimised_core()
    sandboxed.enter_namespaces()
    failed: list[str] = []
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder,
        sandboxed.slurm_cluster(Path(folder), settings=_SLURM_TUNING),
        nomad(Path(folder)) as in_nomad,
        LocalCluster() as cluster,
    ):
        cluster.start_workers(["worker"])
        os.environ["ZLAYER_ADDR"] = cluster.addresses.api
        os.environ["ZLAYER_TOKEN_FILE"] = str(cluster.token_file)
        zlayerd = str(Path(sys.executable).with_name("zlayerd"))
        blocking = {
            "command": partial(sandboxed.run, zlayerd, "run", "--", jobs.TRUE),
            "slurm": partial(sandboxed.run, "srun", jobs.TRUE),
            "nomad": in_nomad,
        }
        rates = {name: partial(in_threads, one, args.seconds) for name, one in blocking.items()}
        rates["connect"] = lambda: asyncio.run(connected(args.seconds))
        rates["array"] = lambda: asyncio.run(array())
        runs = {name: lambda rate=rate: {"per_second": rate()} for name, rate in rates.items()}
        rounds = in_turns(runs, args.rounds, failed)
        versions = {one: sandboxed.run(one, "--version").split()[1] for one in ("nomad", "srun")}
    report = {
        "what": "separate runs, four at a time, beside Nomad and Slurm",
        "command": " ".join(["python benches/peers/runs.py", *sys.argv[1:]]),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": provenance.machine(),
        "versions": {"commit": provenance.commit(), **versions},
        "per_second": {
            name: spread(one["per_second"] for one in of if one) for name, of in rounds.items()
        },
        "connect_over": {
            name: ratios(rounds["connect"], rounds[name], "per_second")
            for name in ("nomad", "slurm", "array")
        },
        "rate": {"rounds": rounds},
        "failed": failed,
    }
    out = ROOT / "benches" / "results" / f"separate-runs-{report['date']}.json"
    out.write_text(json.dumps(report, indent=1) + "\n")
    print(out)


if __name__ == "__main__":
    main()

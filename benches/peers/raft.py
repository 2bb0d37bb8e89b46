"""Durable commits and failover of three servers: ours, etcd, PySyncObj; one disk, one run.

Stores run one at a time and in turns, in a shuffled order, `--repeats` times. The result, in
`benches/results/`, has the median of each figure, the ratios within a round with their spread, all
runs, and by name those that failed. Before and after each run the disk is measured with a loop of
one write and one fdatasync. In further rounds the leader of each is killed, `--kills` times a
round, under a steady write load. How each is driven: benches/README.md.
"""

import argparse
import datetime
import json
import os
import platform
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from benches.peers.client_stores import commits, etcd_store  # noqa: E402 - after the path is set
from benches.peers.etcd_releases import releases  # noqa: E402
from benches.peers.own_bench import zlayerd_bench  # noqa: E402
from benches.peers.peer_load import build_peer_load  # noqa: E402
from benches.peers.provenance import commit, machine, require_optimised_core  # noqa: E402
from benches.peers.raft_etcd import EtcdTrio  # noqa: E402
from benches.peers.raft_pysyncobj import PySyncObjTrio  # noqa: E402
from benches.peers.raft_table import (  # noqa: E402
    commit_table,
    cpu_bounds,
    failover_table,
    medians,
    ratio_table,
    ratios,
)
from benches.peers.turns import in_turns, spread  # noqa: E402
from benches.peers.waiting import wait_quiet  # noqa: E402
from zlayer_native.bench.raft import failover_figures  # noqa: E402
from zlayer_native.bench.stats import fdatasync_us, quantile  # noqa: E402
from zlayer_native.node.temporary.free_ports import free_ports  # noqa: E402

#: What an acknowledged commit survives, by the first word of a store's name.
DURABILITY = {
    "zlayer": "power loss: fdatasync on a majority before the answer",
    "etcd": "power loss: fdatasync on a majority before the answer",
    "pysyncobj": "the process: its journal is a mapped file that is not synced before it is closed",
}

#: Time from one write to the next while leaders are killed, milliseconds; at each server.
PACE_MS = 5.0
#: Election timeout as ours has it at most; etcd takes no longer heartbeat than a fifth of it.
ETCD_TUNED = (70, 350)

Loads = list[dict[str, Any]]
Commits = Callable[[argparse.Namespace, Path], Loads]
Kills = Callable[[argparse.Namespace, Path], list[float]]


def our_commits(args: argparse.Namespace, folder: Path) -> Loads:
    words = ["--in-flight", ",".join(map(str, args.in_flight)), "--seconds", args.seconds]
    words += ["--value-bytes", args.value_bytes]
    return zlayerd_bench("raft", *words, TMPDIR=str(folder))["loads"]


def our_kills(args: argparse.Namespace, folder: Path) -> list[float]:
    words = ["--in-flight", 1, "--seconds", 0.5, "--kills", args.kills]
    words += ["--value-bytes", args.value_bytes]
    return zlayerd_bench("raft", *words, TMPDIR=str(folder))["failover"]["rounds_s"]


def etcd_commits(program: Path, args: argparse.Namespace, folder: Path) -> Loads:
    with EtcdTrio(program, folder) as trio:
        return [trio.commits(depth, args.value_bytes, args.seconds) for depth in args.in_flight]


def etcd_client_commits(
    program: Path, args: argparse.Namespace, folder: Path, *, tls: bool
) -> Loads:
    """Put with etcd's own client, which can do it over TLS."""
    loads = []
    with etcd_store(program, folder, tls=tls) as store:
        for depth in args.in_flight:
            load = commits(store, depth, args.value_bytes, round(args.seconds))
            used = load["server_cpu_s_per_1000"]
            loads.append({"in_flight": depth, "cpu_seconds_per_1000": used, **load})
    return loads


def etcd_kills(
    program: Path, timers: tuple[int, int] | None, args: argparse.Namespace, folder: Path
) -> list[float]:
    with EtcdTrio(program, folder, timers) as trio:
        return [trio.fail_over(PACE_MS, args.value_bytes) for _ in range(args.kills)]


def pysyncobj_commits(args: argparse.Namespace, folder: Path) -> Loads:
    with PySyncObjTrio(folder, free_ports(3)) as trio:
        return [trio.commits(depth, args.value_bytes, args.seconds) for depth in args.in_flight]


def pysyncobj_kills(args: argparse.Namespace, folder: Path) -> list[float]:
    with PySyncObjTrio(folder, free_ports(3)) as trio:
        trio.write(PACE_MS, args.value_bytes)
        return [trio.fail_over(PACE_MS, args.value_bytes) for _ in range(args.kills)]


def stores(etcds: dict[str, Path]) -> tuple[dict[str, Commits], dict[str, Kills]]:
    """Return what commits and what kills leaders, by store; the newest etcd also with TLS."""
    to_commit: dict[str, Commits] = {"zlayer": our_commits}
    to_kill: dict[str, Kills] = {"zlayer": our_kills}
    for at, (name, program) in enumerate(etcds.items()):
        to_commit[name] = partial(etcd_commits, program)
        to_kill[name] = partial(etcd_kills, program, None)
        if at == 0:
            to_commit[f"{name} TLS"] = partial(etcd_client_commits, program, tls=True)
            to_kill[f"{name} 350/70"] = partial(etcd_kills, program, ETCD_TUNED)
    to_commit["pysyncobj"], to_kill["pysyncobj"] = pysyncobj_commits, pysyncobj_kills
    return to_commit, to_kill


def commits_once(args: argparse.Namespace, store: str, run: Commits) -> dict[str, Any]:
    busy = wait_quiet(args.patience)
    with tempfile.TemporaryDirectory(dir=args.dir) as folder:
        disks = [fdatasync_us(Path(folder))]
        loads = run(args, Path(folder))
        disks.append(fdatasync_us(Path(folder)))
    for load in loads:
        rate, p50 = load["commits_per_second"], load["p50_ms"]
        print(store, load["in_flight"], f"{rate:.0f}/s p50 {p50:.3f} ms", file=sys.stderr)
    # Other users of the disk make it look slower: the quicker measurement counts.
    disk = min(disks, key=lambda times: times["p50"])
    return {"busy_before": busy, "fdatasync_us": disk, "loads": loads}


def kills_once(args: argparse.Namespace, store: str, run: Kills) -> list[float]:
    wait_quiet(args.patience)
    with tempfile.TemporaryDirectory(dir=args.dir) as folder:
        took = run(args, Path(folder))
    print(store, took, file=sys.stderr)
    return took


def failover(rounds: list[list[float] | None]) -> dict[str, Any]:
    """Return the figures of all kills of a store, and the spread of the rounds' medians."""
    done = [took for took in rounds if took]
    return {
        **failover_figures([each for took in done for each in took]),
        "p50_s_by_round": spread(quantile(took, 0.5) for took in done),
    }


def etcd_clients(args: argparse.Namespace, program: Path) -> dict[str, float]:
    """Return etcd's commits per second with 64 in flight, for a Rust client and its own."""
    deep = argparse.Namespace(**{**vars(args), "in_flight": [64]})
    rates = {}
    runs = {"rust_tonic": etcd_commits, "go": partial(etcd_client_commits, tls=False)}
    for client, run in runs.items():
        with tempfile.TemporaryDirectory(dir=args.dir) as folder:
            rates[client] = round(run(program, deep, Path(folder))[0]["commits_per_second"])
    return rates


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--in-flight", type=int, nargs="+", default=[1, 64, 512])
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--seconds", type=float, default=6)
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--kills", type=int, default=10, help="in each repeat")
    parser.add_argument("--stores", nargs="+", choices=list(DURABILITY), default=list(DURABILITY))
    parser.add_argument(
        "--patience", type=float, default=60, help="seconds to wait for a quiet machine, each time"
    )
    parser.add_argument("--dir", type=Path, default=None, help="where the data is; not a tmpfs")
    parser.add_argument("--out", type=Path, default=None)
    return parser.parse_args()


def main() -> None:
    """Run the comparison, write the result file and print the tables."""
    args = arguments()
    require_optimised_core()
    build_peer_load()
    # Before anything is measured: this fails where it is not installed.
    pysyncobj = version("pysyncobj") if "pysyncobj" in args.stores else None
    etcds, left_out = releases() if "etcd" in args.stores else ({}, [])
    to_commit, to_kill = (
        {name: run for name, run in all_of.items() if name.split()[0] in args.stores}
        for all_of in stores(etcds)
    )
    failed: list[str] = []
    runs = in_turns(
        {name: partial(commits_once, args, name, run) for name, run in to_commit.items()},
        args.repeats,
        failed,
    )
    by_store = {store: medians(of_store) for store, of_store in runs.items() if any(of_store)}
    kills = in_turns(
        {name: partial(kills_once, args, name, run) for name, run in to_kill.items()},
        args.repeats if args.kills else 0,
        failed,
    )
    by_ratio = {
        store: ratios(runs["zlayer"], of_store)
        for store, of_store in runs.items()
        if "zlayer" in by_store and store in by_store and store != "zlayer"
    }
    report = {
        "what": "durable commits of three servers, and the time without a leader",
        "command": "python benches/peers/raft.py " + " ".join(sys.argv[1:]),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": machine(),
        "versions": {
            "commit": commit(),
            "pysyncobj": pysyncobj,
            "python": platform.python_version(),
        },
        "value_bytes": args.value_bytes,
        "durability": {store: DURABILITY[store] for store in args.stores},
        "medians": by_store,
        "zlayer_by": by_ratio,
        "etcd_commits_per_second_at_most": {
            name: cpu_bounds(by_store[name], os.cpu_count() or 1)
            for name in etcds
            if name in by_store
        },
        "failover": {store: failover(rounds) for store, rounds in kills.items() if any(rounds)},
        "etcd_commits_per_second_by_client": {
            name: etcd_clients(args, program) for name, program in list(etcds.items())[:1]
        },
        "left_out": left_out,
        "failed": failed,
        "runs": runs,
    }
    out = args.out or ROOT / "benches" / "results" / f"raft-compare-{report['date']}.json"
    out.write_text(json.dumps(report, indent=2) + "\n")
    print(commit_table(by_store))
    print(ratio_table(by_ratio))
    if report["failover"]:
        print(failover_table(report["failover"]))
    for each in [*left_out, *failed]:
        print(each)


if __name__ == "__main__":
    main()

"""Calls of a replicated object in three processes: ours and PySyncObj's, in turns.

Both hold 100 values. They are called inside the leader's process, and then inside all three.
Ours is synced to disk on a majority before a call returns; PySyncObj does not sync its journal.
"""

import argparse
import contextlib
import sys
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from benches.peers.provenance import commit, require_optimised_core, write_result  # noqa: E402
from benches.peers.raft import DURABILITY  # noqa: E402
from benches.peers.raft_pysyncobj import PySyncObjTrio  # noqa: E402
from benches.peers.replicated_trio import replicated_servers  # noqa: E402
from benches.peers.turns import in_turns, ratios, shown, spread  # noqa: E402
from benches.peers.waiting import wait_quiet  # noqa: E402
from zlayer_native.node.temporary.free_ports import free_ports  # noqa: E402

#: For each server, the leader first, a function that runs a load in it and returns the report.
Loads = list[Callable[..., dict[str, Any]]]
Store = Callable[[Path], contextlib.AbstractContextManager[Loads]]


@contextlib.contextmanager
def ours(folder: Path) -> Iterator[Loads]:
    with replicated_servers(folder) as servers:
        yield [partial(server.ask, "load") for server in servers]


@contextlib.contextmanager
def pysyncobj(folder: Path) -> Iterator[Loads]:
    with PySyncObjTrio(folder, free_ports(3)) as trio:
        leader = trio.wait_leader()
        servers = sorted(trio.servers, key=lambda server: server is not leader)
        yield [partial(server.ask, "load", warm_up_seconds=0, server_pids=[]) for server in servers]


def scenarios(args: argparse.Namespace) -> dict[str, tuple[int, int]]:
    """Return the callers and each one's calls in flight, by a name such as `64` or `3x64`."""
    return {
        f"{callers}x{depth}".removeprefix("1x"): (callers, depth)
        for callers in args.callers
        for depth in args.in_flight
    }


def rate(loads: Loads, **options: Any) -> float:
    """Run loads at the same time, and return their calls per second in all."""
    with ThreadPoolExecutor(len(loads)) as threads:
        running = [threads.submit(load, **options) for load in loads]
    return sum(load.result()["commits_per_second"] for load in running)


def rates(args: argparse.Namespace, store: Store) -> dict[str, float]:
    """Return the calls per second in each scenario."""
    wait_quiet(args.patience)
    measured = {}
    with tempfile.TemporaryDirectory(dir=args.dir) as folder, store(Path(folder)) as loads:
        for name, (callers, depth) in scenarios(args).items():
            run = partial(rate, loads[:callers], in_flight=depth, value_bytes=args.value_bytes)
            run(seconds=min(args.seconds, 1))  # Warms up.
            measured[name] = run(seconds=args.seconds)
    return measured


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--in-flight", type=int, nargs="+", default=[1, 64])
    parser.add_argument("--callers", type=int, nargs="+", choices=[1, 2, 3], default=[1, 3])
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--seconds", type=float, default=6)
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--patience", type=float, default=60, help="seconds to wait for quiet")
    parser.add_argument("--dir", type=Path, help="where the data is; not a tmpfs")
    parser.add_argument("--trial", action="store_true", help="accept any core; keep no result")
    return parser.parse_args()


def main() -> None:
    """Run the comparison, print it, and write the result file."""
    args = arguments()
    if not args.trial:
        require_optimised_core()
    versions = {"commit": commit(), "pysyncobj": version("pysyncobj")}
    failed: list[str] = []
    stores: dict[str, Store] = {"zlayer": ours, "pysyncobj": pysyncobj}
    runs = in_turns(
        {name: partial(rates, args, run) for name, run in stores.items()}, args.repeats, failed
    )
    by_depth = {
        depth: ratios(runs["zlayer"], runs["pysyncobj"], depth) for depth in scenarios(args)
    }
    for depth, ratio in by_depth.items():
        our_rate, their_rate = (spread(run[depth] for run in runs[name] if run) for name in stores)
        print(
            f"{depth} in flight: zlayer {shown(our_rate, 0)}/s,"
            f" PySyncObj {shown(their_rate, 0)}/s, ratio {shown(ratio)}"
        )
    print("zlayer syncs each call to disk on a majority. PySyncObj does not sync its journal.")
    figures = {
        "versions": versions,
        "durability": {name: DURABILITY[name] for name in stores},
        "zlayer_by_pysyncobj": by_depth,
        "failed": failed,
        "runs": runs,
    }
    if not args.trial:
        what = "calls per second of a replicated object in three processes"
        write_result("replicated-compare", what, figures)


if __name__ == "__main__":
    main()

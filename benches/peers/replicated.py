"""Calls of a replicated object in three processes: ours and PySyncObj's, in turns.

Both hold 100 values, and are called inside the leader's process. Every process applies every call.
Ours is synced to disk on a majority before a call returns; PySyncObj does not sync its journal.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from functools import partial
from importlib.metadata import version
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from benches.peers.provenance import commit, require_optimised_core, write_result  # noqa: E402
from benches.peers.raft import DURABILITY, Commits, Loads, pysyncobj_commits  # noqa: E402
from benches.peers.replicated_trio import replicated_leader  # noqa: E402
from benches.peers.turns import in_turns, ratios, shown, spread  # noqa: E402
from benches.peers.waiting import wait_quiet  # noqa: E402


def our_commits(args: argparse.Namespace, folder: Path) -> Loads:
    loads = []
    with replicated_leader(folder) as leader:
        for depth in args.in_flight:
            load = partial(leader.ask, "load", in_flight=depth, value_bytes=args.value_bytes)
            load(seconds=1)  # PySyncObj warms up for as long.
            loads.append(load(seconds=args.seconds))
    return loads


def rates(args: argparse.Namespace, run: Commits) -> dict[str, float]:
    """Return the calls per second, by the number in flight."""
    wait_quiet(args.patience)
    with tempfile.TemporaryDirectory(dir=args.dir) as folder:
        loads = run(args, Path(folder))
    return {str(load["in_flight"]): load["commits_per_second"] for load in loads}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--in-flight", type=int, nargs="+", default=[1, 64])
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
    stores = {"zlayer": our_commits, "pysyncobj": pysyncobj_commits}
    runs = in_turns(
        {name: partial(rates, args, run) for name, run in stores.items()}, args.repeats, failed
    )
    by_depth = {
        depth: ratios(runs["zlayer"], runs["pysyncobj"], depth)
        for depth in map(str, args.in_flight)
    }
    for depth, ratio in by_depth.items():
        ours, theirs = (spread(run[depth] for run in runs[name] if run) for name in stores)
        print(
            f"{depth} in flight: zlayer {shown(ours, 0)}/s, PySyncObj {shown(theirs, 0)}/s,"
            f" ratio {shown(ratio)}"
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

"""Clients of three servers, ours and etcd's, in other processes: durable puts, and one lock.

All servers run all the time; one store at a time has a load, in turns and in a shuffled order.
First come puts at every number in flight. Then many wait for one lock whose holder is killed, and
each of them releases it at once. The result, in `benches/results/`, has the median of each figure,
the ratios within a round with their spread, the rounds, and by name the runs that failed.
"""

import argparse
import contextlib
import datetime
import json
import platform
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from benches.peers.client_stores import (  # noqa: E402 - after the path is set
    Store,
    commits,
    etcd_stores,
    our_store,
)
from benches.peers.etcd_releases import releases  # noqa: E402
from benches.peers.provenance import commit, machine, require_optimised_core  # noqa: E402
from benches.peers.turns import attempt, ratios, shown  # noqa: E402
from benches.peers.waiting import wait, wait_quiet  # noqa: E402
from zlayer_native.bench.stats import fdatasync_us, quantile  # noqa: E402

#: TTL of the lock for those who wait, seconds: none of them is lost on a busy machine.
QUEUE_TTL_SECS = 60


def has_waiters(store: Store, name: str, count: int) -> bool:
    return store.waiting(name) == count


def lock_queue(store: Store, name: str, waiters: int, ttl: int) -> dict[str, Any]:
    """Kill the holder of a lock for which others wait, and let all of them have it in turn."""
    with (
        store.client("queue", name, QUEUE_TTL_SECS, waiters) as queue,
        store.client("hold", name, ttl) as holder,
    ):
        queue.hear()
        holder.hear()
        for asked in range(1, waiters + 1):
            queue.tell()
            wait(partial(has_waiters, store, name, asked), "a waiter is not in the queue")
        killed = time.monotonic()
        holder.process.kill()
        queue.hear()
        first = time.monotonic() - killed
        seen = queue.hear()
    fences = seen["fences"]
    return {
        "after_ttl_ms": round((first - ttl) * 1000, 1),
        "hand_over_p50_ms": round(quantile(seen["hand_over_ms"], 0.5), 3),
        "hand_over_p99_ms": round(quantile(seen["hand_over_ms"], 0.99), 3),
        "is_in_order": seen["order"] == list(range(waiters)),
        "fence_grows": all(a < b for a, b in pairwise(fences)),
    }


def in_rounds(
    stores: Mapping[str, Store],
    args: argparse.Namespace,
    failed: list[str],
    run: Callable[[Store, int], dict[str, Any]],
) -> dict[str, Any]:
    """Run on each store in turn, `--rounds` times; return medians, ratios and the rounds."""
    rounds: list[dict[str, Any]] = []
    for number in range(args.rounds):
        busy = wait_quiet(args.patience)
        disk = fdatasync_us(args.dir or Path(tempfile.gettempdir()), 200)
        figures: dict[str, Any] = {}
        for name in random.sample(list(stores), len(stores)):
            what = f"{name}, round {number + 1}"
            figures[name] = attempt(what, failed, partial(run, stores[name], number))
        rounds.append({"busy_before": busy, "fdatasync_us": disk["p50"], **figures})
        print(figures, file=sys.stderr)
    by_store = {name: [one[name] for one in rounds] for name in stores}
    return {
        **{name: medians([run for run in runs if run]) for name, runs in by_store.items()},
        "zlayer_by": {
            name: {
                figure: ratios(by_store["zlayer"], runs, figure)
                for figure in next((run for run in runs if run), {})
                # Where a ratio says something.
                if figure.endswith(("_per_second", "p50_ms", "p99_ms", "_per_1000"))
            }
            for name, runs in by_store.items()
            if name != "zlayer"
        },
        "rounds": rounds,
    }


def medians(rows: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the median of each figure; of what is true or false, whether it was always true."""
    return {
        figure: all(row[figure] for row in rows)
        if isinstance(rows[0][figure], bool)
        else round(statistics.median(row[figure] for row in rows), 4)
        for figure in (rows[0] if rows else {})
    }


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--in-flight", type=int, nargs="*", default=[1, 64, 512])
    parser.add_argument("--at", choices=["leader", "follower"], default="leader")
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--seconds", type=int, default=6)
    parser.add_argument("--waiters", type=int, nargs="*", default=[100])
    parser.add_argument("--ttl", type=int, default=3, help="of the lock that is lost, seconds")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--patience", type=float, default=60, help="seconds to wait for quiet")
    parser.add_argument("--dir", type=Path, default=None, help="where the data is; not a tmpfs")
    parser.add_argument("--out", type=Path, default=None)
    return parser.parse_args()


def main() -> None:
    """Run the comparison and write the result file."""
    args = arguments()
    require_optimised_core()
    etcds, left_out = releases()
    failed: list[str] = []
    with contextlib.ExitStack() as running:
        folder = Path(running.enter_context(tempfile.TemporaryDirectory(dir=args.dir)))
        stores = {}
        for name, start in {"zlayer": our_store, **etcd_stores(etcds)}.items():
            (folder / name).mkdir()
            stores[name] = running.enter_context(start(folder=folder / name, at=args.at))

        def puts(in_flight: int, store: Store, _: int) -> dict[str, Any]:
            return commits(store, in_flight, args.value_bytes, args.seconds)

        def queue(waiters: int, store: Store, number: int) -> dict[str, Any]:
            return lock_queue(store, f"bench-{waiters}-{number}", waiters, args.ttl)

        by_in_flight = {
            n: in_rounds(stores, args, failed, partial(puts, n)) for n in args.in_flight
        }
        by_waiters = {n: in_rounds(stores, args, failed, partial(queue, n)) for n in args.waiters}
    report = {
        "what": "durable puts and a lock with a queue, by clients in other processes",
        "command": "python benches/peers/clients.py " + " ".join(sys.argv[1:]),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": machine(),
        "versions": {"commit": commit(), "python": platform.python_version()},
        "value_bytes": args.value_bytes,
        "lock_ttl_s": args.ttl,
        "commits_by_in_flight": by_in_flight,
        "locks_by_waiters": by_waiters,
        "left_out": left_out,
        "failed": failed,
    }
    name = "clients-compare" if args.at == "leader" else "clients-at-follower"
    out = args.out or ROOT / "benches" / "results" / f"{name}-{report['date']}.json"
    out.write_text(json.dumps(report, indent=1) + "\n")
    for depth, rounds in by_in_flight.items():
        for name, figures in rounds["zlayer_by"].items():
            if rate := figures.get("commits_per_second"):
                print(f"{depth} in flight, commits/s by {name}: {shown(rate)}")
                print(f"{depth} in flight, p50 by {name}: {shown(figures['p50_ms'])}")
    for each in [*left_out, *failed]:
        print(each)


if __name__ == "__main__":
    main()

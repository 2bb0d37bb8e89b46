"""Many clients on one lock while its holders and the leaders die: ours and etcd's, in turn.

Each client has a connection of its own, asks for the lock, releases it at once and asks again. Now
and then a holder in another process is killed, and the leader of the three servers. All holds
together must have been one after another, with fences that grow; the result has that, and the time
from one holder to the next. It is in `benches/results/`.
"""

import argparse
import contextlib
import datetime
import json
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from benches.peers.client_stores import (  # noqa: E402 - after the path is set
    Store,
    etcd_store,
    our_store,
)
from benches.peers.etcd_releases import releases  # noqa: E402
from benches.peers.lock_holds import Hold, Killed, figures  # noqa: E402
from benches.peers.provenance import commit, machine, require_optimised_core  # noqa: E402
from benches.peers.turns import attempt  # noqa: E402
from benches.peers.waiting import wait_quiet  # noqa: E402

LOCK = "bench"
#: Clients of one process at most: as many connections as one identity may have to a server.
CLIENTS_EACH = 250


def kill_holders(store: Store, args: argparse.Namespace, until: float) -> list[Hold]:
    """Let a client acquire the lock and die with it, again and again."""
    holds = []
    while time.monotonic() + args.holder_every < until:
        time.sleep(args.holder_every)
        with store.client("hold", LOCK, args.holder_ttl) as holder:
            fence, asked_ns, held_ns = holder.hear()
            killed_ns = time.monotonic_ns()
            holder.process.kill()
        holds.append(Hold(fence, asked_ns, held_ns, killed_ns))
    return holds


def kill_leaders(store: Store, args: argparse.Namespace, until: float) -> list[int]:
    """Kill the leader again and again; return when."""
    killed_ns = []
    while time.monotonic() + args.leader_every < until:
        time.sleep(args.leader_every)
        killed_ns.append(store.kill_leader())
    return killed_ns


def storm(store: Store, args: argparse.Namespace) -> dict[str, Any]:
    """Run the clients and the deaths; return what came of them."""
    shares = [CLIENTS_EACH] * (args.clients // CLIENTS_EACH)
    shares += [args.clients % CLIENTS_EACH] if args.clients % CLIENTS_EACH else []
    with contextlib.ExitStack() as running, ThreadPoolExecutor(2) as pool:
        programs = [
            running.enter_context(store.client("storm", LOCK, args.ttl, share)) for share in shares
        ]
        for program in programs:
            program.hear()
        until = time.monotonic() + args.seconds
        for program in programs:
            program.tell()
        dying = pool.submit(kill_holders, store, args, until)
        leaders = pool.submit(kill_leaders, store, args, until)
        dead, leaders_ns = dying.result(), leaders.result()
        time.sleep(max(0.0, until - time.monotonic()))
        for program in programs:
            program.tell()
        answers = [program.hear() for program in programs]
    holds = [*dead, *(Hold(*hold) for answer in answers for hold in answer["holds"])]
    killed = Killed(frozenset(hold.fence for hold in dead), leaders_ns, args.holder_ttl)
    failed = sum((Counter(answer["failed"]) for answer in answers), Counter())
    return {**figures(holds, killed), "failed": failed}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clients", type=int, default=1000)
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--ttl", type=int, default=20, help="of those who live, seconds")
    parser.add_argument("--holder-ttl", type=int, default=3, help="of those who die, seconds")
    parser.add_argument("--holder-every", type=float, default=20, help="seconds between deaths")
    parser.add_argument("--leader-every", type=float, default=30, help="seconds between deaths")
    parser.add_argument(
        "--stores", nargs="+", choices=["zlayer", "etcd"], default=["zlayer", "etcd"]
    )
    parser.add_argument("--patience", type=float, default=60, help="seconds to wait for quiet")
    parser.add_argument("--dir", type=Path, default=None, help="where the data is; not a tmpfs")
    parser.add_argument("--out", type=Path, default=None)
    return parser.parse_args()


def main() -> None:
    """Run the storms and write the result file."""
    args = arguments()
    require_optimised_core()
    etcds, left_out = releases() if "etcd" in args.stores else ({}, [])
    stores: dict[str, Callable[..., AbstractContextManager[Store]]] = {
        "zlayer": our_store,
        **{name: partial(etcd_store, program) for name, program in etcds.items()},
    }
    failed: list[str] = []

    def once(store: str) -> dict[str, Any]:
        busy = wait_quiet(args.patience)
        with (
            tempfile.TemporaryDirectory(dir=args.dir) as folder,
            stores[store](folder=Path(folder), at="all") as running,
        ):
            return {"busy_before": busy, **storm(running, args)}

    came = {}
    for store in stores:
        if store.split()[0] in args.stores:
            came[store] = attempt(store, failed, partial(once, store))
            print(store, json.dumps(came[store]), file=sys.stderr)
    report = {
        "what": "clients on one lock whose holders die, as do the leaders of three servers",
        "command": "python benches/peers/lock_storm.py " + " ".join(sys.argv[1:]),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": machine(),
        "versions": {"commit": commit()},
        "clients": args.clients,
        "seconds": args.seconds,
        **came,
        "left_out": left_out,
        "failed": failed,
    }
    out = args.out or ROOT / "benches" / "results" / f"lock-storm-{report['date']}.json"
    out.write_text(json.dumps(report, indent=1) + "\n")
    print(out)


if __name__ == "__main__":
    main()

"""Changes on their way to many watchers: ours and etcd's, three servers each, one run.

Each of N connections over mTLS has two watches: at ours of values and of nodes, at etcd of two
prefixes. The same program in Rust opens and reads them, writes the changes and measures the time to
each watcher. Ours runs twice: with workers, which also keep a session on each connection, and with
plain gRPC connections, which is all that etcd's watchers have. Stores run in turns, in a shuffled
order; their figures are in `benches/results/`.
"""

import argparse
import datetime
import json
import random
import sys
import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from benches.peers.certs import make_certs  # noqa: E402 - after the path is set
from benches.peers.etcd_releases import releases  # noqa: E402
from benches.peers.own_bench import zlayerd_bench  # noqa: E402
from benches.peers.peer_load import build_peer_load, run_peer_load  # noqa: E402
from benches.peers.provenance import commit, machine, require_optimised_core  # noqa: E402
from benches.peers.raft_etcd import EtcdTrio  # noqa: E402
from benches.peers.turns import attempt, ratios, shown  # noqa: E402
from benches.peers.waiting import wait_quiet  # noqa: E402
from zlayer_native.bench.watches import change_load_options  # noqa: E402


def ours(args: argparse.Namespace, flags: Sequence[str] = ()) -> dict[str, Any]:
    words = ["--workers", args.watchers, "--rate", args.rate, "--seconds", args.seconds]
    return zlayerd_bench("watches", *words, *flags)


def etcd(program: Path, args: argparse.Namespace) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        certs = make_certs(folder)
        with EtcdTrio(program, folder, certs=certs) as trio:
            trio.wait_leader()
            pids = [server.process.pid for server in trio.servers]
            peer = {
                "server": trio.secured,
                "server_name": "localhost",
                "ca_pem": certs.ca.read_text(),
                "cert_pem": certs.client_cert.read_text(),
                "key_pem": certs.client_key.read_text(),
                "connections": args.watchers,
                "server_pid": pids[0],
                "timeout_seconds": max(120.0, args.watchers / 20),
            }
            changes = {**change_load_options(args.rate, args.seconds), "server_pids": pids}
            return run_peer_load({"kind": "etcd_watches", "peer": peer, "changes": changes})


def p50_ratios(rounds: Sequence[dict[str, Any]]) -> dict[str, dict[str, float] | None]:
    """Return median and spread of our time to a watcher, divided by etcd's of the same round."""
    values: dict[str, list[Any]] = {}
    for one in rounds:
        values.setdefault(one["store"], []).append(one.get("values"))
    return {
        f"{own} by {other}": ratios(values[own], values[other], "p50_ms")
        for own in sorted(values)
        for other in sorted(values)
        if own.startswith("zlayer") and other.startswith("etcd")
    }


def main() -> None:
    """Run the comparison and write the result file."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--watchers", type=int, default=10_000)
    parser.add_argument("--rate", type=float, default=100, help="new values a second")
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument(
        "--stores", nargs="+", choices=["zlayer", "etcd"], default=["zlayer", "etcd"]
    )
    parser.add_argument("--patience", type=float, default=60, help="seconds to wait for quiet")
    parser.add_argument("--out", type=Path, default=None)
    args = parser.parse_args()
    require_optimised_core()
    build_peer_load()
    etcds, left_out = releases() if "etcd" in args.stores else ({}, [])
    stores: dict[str, Callable[[argparse.Namespace], dict[str, Any]]] = {
        "zlayer": ours,
        "zlayer clients": partial(ours, flags=["--as-clients"]),
        **{name: partial(etcd, program) for name, program in etcds.items()},
    }
    failed: list[str] = []
    rounds = []
    for number in range(1, args.rounds + 1):
        for store, run in random.sample(list(stores.items()), len(stores)):
            if store.split()[0] in args.stores:
                busy = wait_quiet(args.patience)
                came = attempt(f"{store}, round {number}", failed, partial(run, args))
                rounds.append({"store": store, "busy_before": busy, **(came or {})})
                print(json.dumps(rounds[-1]), file=sys.stderr)
    by_store = p50_ratios(rounds)
    report = {
        "what": "changes to many watchers, of three servers each",
        "command": "python benches/peers/watches.py " + " ".join(sys.argv[1:]),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": machine(),
        "versions": {"commit": commit()},
        "p50_by": by_store,
        "rounds": rounds,
        "left_out": left_out,
        "failed": failed,
    }
    out = args.out or ROOT / "benches" / "results" / f"watches-{report['date']}.json"
    out.write_text(json.dumps(report, indent=1) + "\n")
    for pair, found in by_store.items():
        print(f"p50, {pair}: {shown(found)}")
    print(out)


if __name__ == "__main__":
    main()

"""Our own benchmarks, each run several times: a result file each in `benches/results/`."""

import argparse
import datetime
import json
import os
import subprocess
import sys
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.provenance import commit, machine, require_optimised_core  # noqa: E402
from benches.peers.turns import in_turns  # noqa: E402
from benches.peers.waiting import wait_quiet  # noqa: E402
from zlayer_native.errors import LoadError  # noqa: E402


@dataclass(frozen=True)
class Bench:
    """A command that prints one JSON object."""

    what: str
    command: str
    #: Runs that it has whatever is asked for; None for `--repeats`.
    repeats: int | None = None


PROGRAMS = {"python": [sys.executable], "zlayerd": [sys.executable, "-m", "zlayer_native.cli"]}

BENCHES = {
    "placement": Bench("100,000 replicas placed on 10,000 nodes", "zlayerd bench placement --json"),
    "dispatch": Bench(
        "assignments to watching workers, and processes of one worker",
        "zlayerd bench dispatch --json",
    ),
    "leases": Bench("renewals of a million leases", "python benches/leases.py"),
    "system-calls": Bench(
        "server CPU for a heartbeat, and for a bare echo", "python benches/system_calls.py"
    ),
    "startup": Bench("start-up times", "python benches/startup.py"),
    "idle": Bench("a server and a worker while nothing happens", "python benches/idle.py"),
    "enrolment": Bench("server CPU for an enrolment", "python benches/enrolment.py --rounds 1"),
    "lost-hosts": Bench(
        "lost leaders and workers until they are noticed", "python benches/lost_hosts.py"
    ),
    "lossy-network": Bench(
        "false suspects among 1,000 workers at 2 % packet loss, and dead hosts among them",
        "python benches/lossy_network.py --seconds 3600",
        repeats=1,
    ),
    "lossy-ten-thousand": Bench(
        "false suspects among 10,000 workers at 2 % packet loss, and dead hosts among them",
        "python benches/lossy_network.py --workers 10000 --seconds 60",
        repeats=1,
    ),
    "dashboard": Bench(
        "20 tabs on 10,000 workers and 1,000 services", "python benches/dashboard.py", repeats=1
    ),
    "endpoints": Bench(
        "a replica's loss until endpoints and DNS have it", "python benches/lost_endpoints.py"
    ),
    "snapshot": Bench(
        "commits while snapshots of a state of 512 MiB are saved, sent and installed",
        "cargo bench --quiet --locked -p zlayer-raft --features sim --bench snapshot"
        " -- --dir ../../target",  # From the crate's folder; a temporary one may be in memory.
    ),
    "elections": Bench(
        "elections without a failure, on a busy machine with a slow disk",
        "python benches/elections.py",
        repeats=1,
    ),
    "ten-thousand": Bench(
        "10,000 real mTLS workers at the default cap",
        "zlayerd bench heartbeats --workers 10000 --seconds 600 --phase paced --json",
        repeats=1,
    ),
}


def once(bench: Bench, patience: float) -> dict[str, Any]:
    """Run the command, those of Python with this interpreter.

    Raises:
        LoadError: it failed; with the end of what it wrote.
    """
    program, *words = bench.command.split()
    own = PROGRAMS.get(program, [program])
    busy = wait_quiet(patience)
    done = subprocess.run([*own, *words], cwd=ROOT, check=False, capture_output=True, text=True)
    if done.returncode:
        raise LoadError(done.stderr.strip()[-2000:])
    return {"busy_before": busy, **json.loads(done.stdout.splitlines()[-1])}


def main() -> None:
    """Run the benchmarks and write a result file for each."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=list(BENCHES), default=list(BENCHES))
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--patience", type=float, default=60, help="seconds to wait for quiet")
    parser.add_argument("--folder", type=Path, default=ROOT / "benches" / "results")
    parser.add_argument("words", nargs="*", help="after --: further arguments of the benchmark")
    args = parser.parse_args()
    require_optimised_core()
    for name in args.only:
        bench, failed = BENCHES[name], list[str]()
        bench = replace(bench, command=" ".join([bench.command, *args.words]))
        repeats = bench.repeats or args.repeats
        run = partial(once, bench, args.patience)
        report = {
            "what": bench.what,
            "command": bench.command,
            "commit": commit(),
            "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
            "machine": {**machine(), "load_average": os.getloadavg()},
            "runs": in_turns({name: run}, repeats, failed)[name],
            "failed": failed,
        }
        out = args.folder / f"{name}-{report['date']}.json"
        out.write_text(json.dumps(report, indent=1) + "\n")
        print(out)


if __name__ == "__main__":
    main()

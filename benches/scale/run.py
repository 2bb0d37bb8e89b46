"""Whether a change costs the same in a full cluster as in an empty one.

Three servers and real mTLS workers of the load program share this machine. The services are
declared a tenth at a time, and a tenth is updated. Then some workers are killed, the leader is
killed, and that server is started again. All the while an ingress, Prometheus, a resolver and a
dashboard watch at the leader and at a follower. The exit code is 1 if a target is missed or the
time limit is reached.
"""

import argparse
import contextlib
import dataclasses
import datetime
import json
import os
import shlex
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import httpx

from benches.peers.provenance import ROOT, commit, first_line, machine, require_optimised_core
from benches.scale.cluster import Cluster, TimeIsUp
from benches.scale.rows import rows, watcher_rows
from benches.scale.steps import Run, Sizes
from benches.scale.watchers import Watchers
from tests.cluster.long_runs.fleet import SWARM_MAX
from tests.cluster.support.dns import DnsServers
from tests.cluster.support.servers import Servers
from tests.harness import ZLAYERD
from zlayer_native.node.temporary.settling import LEVEL_MAX

NO_PROCESSES = (
    "No process is started: the workers report each replica as healthy as soon as it is assigned. "
    "Nomad started real containers for its records (3,750 a second up to one million, and 1,500 a "
    "second up to two million), so its figures are a mark and not a peer."
)
#: The feature level that the servers of another build have to reach: that of release 0.2.0.
_OTHER_LEVEL = 5


def measure(
    sizes: Sizes, program: Sequence[str], limit: float, *, is_watched: bool
) -> dict[str, Any]:
    """Take the steps, as far as `limit` seconds allow; return their figures."""
    report: dict[str, Any] = {"sizes": dataclasses.asdict(sizes), "stopped_waiting_for": None}
    end, limits = time.monotonic() + limit, {"connections_per_source_max": 20_000}
    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as stack:
        kind = DnsServers if is_watched else Servers
        running = kind(Path(root), real_times=True, worker_limits=limits)
        watchers = Watchers(running) if isinstance(running, DnsServers) else None
        stack.callback(running.close)
        running.form(program, level=LEVEL_MAX if program == ZLAYERD else _OTHER_LEVEL)
        try:
            Run(Cluster(running, program, end), sizes, report).take_steps(stack, watchers)
        except (TimeIsUp, httpx.HTTPError) as error:
            report["stopped_waiting_for"] = str(error) or repr(error)
            print(f"stopped early, while waiting for: {report['stopped_waiting_for']}")
    return report


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, epilog=NO_PROCESSES)
    parser.add_argument("--workers", type=int, default=6_100)
    parser.add_argument("--services", type=int, default=2_000)
    parser.add_argument("--replicas", type=int, default=1_000, help="of each service")
    parser.add_argument("--killed", type=int, help="workers that are killed; default: one in 61")
    parser.add_argument("--samples", type=int, default=200, help="single changes that are timed")
    parser.add_argument("--limit", type=float, default=1_200, help="seconds for the whole run")
    parser.add_argument("--zlayerd", type=Path, help="run the servers of another build")
    parser.add_argument("--baseline", type=Path, help="the result file of another build")
    parser.add_argument("--no-watchers", action="store_true", help="let nothing watch the cluster")
    parser.add_argument(
        "--unwatched", type=Path, help="the result file of a run with --no-watchers"
    )
    parser.add_argument("--folder", type=Path, default=ROOT / "benches" / "results")
    parser.add_argument("--trial", action="store_true", help="allow any build, and write no file")
    args = parser.parse_args()
    args.killed = max(1, args.workers // 61) if args.killed is None else args.killed
    if not 1 <= args.killed < args.workers <= SWARM_MAX:
        parser.error(f"--workers must be 2 to {SWARM_MAX}, and --killed at least 1 and fewer")
    if args.services < 10 or min(args.replicas, args.samples, args.limit) < 1:
        parser.error("--services must be at least 10; --replicas, --samples and --limit at least 1")
    for path in (args.zlayerd, args.baseline, args.unwatched):
        if path and not path.is_file():
            parser.error(f"there is no file {path}")
    return args


def main() -> None:
    """Measure, print each target with its figure, and write the result file."""
    args = _arguments()
    if not args.trial:
        require_optimised_core()
    baseline = json.loads(args.baseline.read_text())["report"] if args.baseline else None
    unwatched = json.loads(args.unwatched.read_text())["report"] if args.unwatched else None
    program = [str(args.zlayerd.absolute())] if args.zlayerd else ZLAYERD
    sizes = Sizes(args.workers, args.services, args.replicas, args.killed, args.samples)
    print(NO_PROCESSES, flush=True)
    result = {
        "what": f"{args.services * args.replicas:,} replicas on {args.workers:,} workers",
        "note": NO_PROCESSES,
        "command": shlex.join(["python", "-m", "benches.scale.run", *sys.argv[1:]]),
        "commit": commit(),
        "servers": first_line(*program, "--version"),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": {**machine(), "load_average": os.getloadavg()},
        "report": (report := measure(sizes, program, args.limit, is_watched=not args.no_watchers)),
    }
    judged = [*rows(report, baseline), *watcher_rows(report, unwatched)]
    print(*judged, sep="\n")
    if not args.trial:
        kind = "-baseline" if args.zlayerd else "-unwatched" if args.no_watchers else ""
        out = args.folder / f"scale{kind}-{result['date']}.json"
        result["targets"] = [row._asdict() for row in judged]
        out.write_text(json.dumps(result, indent=1) + "\n")
        print(out)
    if report["stopped_waiting_for"] or any(row.is_met is False for row in judged):
        raise SystemExit(1)


if __name__ == "__main__":
    main()

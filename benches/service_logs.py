"""How fast `zlayerd service logs` delivers a large log, and whether it arrives whole.

One server and one worker, whose replica has written numbered lines. The time is that of the whole
command, its start included, writing to a file. Prints one JSON object. The exit code is 1 if a line
is wrong or missing, or if the cluster recorded an event of the worker meanwhile.
"""

import argparse
import json
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.waiting import wait  # noqa: E402 - after the path is set
from zlayer_native.node.temporary.local_cluster import LocalCluster  # noqa: E402

WORKER, SERVICE = "worker-1", "talk"
#: Bytes of a line's number, and of its end.
NUMBER_BYTES, END_BYTES = 10, 1

PROGRAM = """
import pathlib, signal, sys
lines, filling, done = int(sys.argv[1]), sys.argv[2], pathlib.Path(sys.argv[3])
sys.stdout.writelines(f"{number:010}{filling}\\n" for number in range(lines))
sys.stdout.flush()
done.touch()
signal.pause()
"""


def write_log(cluster: LocalCluster, lines: int, filling: str) -> None:
    """Run a replica that writes the lines, and wait until it has."""
    done = cluster.folder / "written"
    service = {
        "name": SERVICE,
        "exec": [sys.executable, "-c", PROGRAM, str(lines), filling, str(done)],
        # Room for all of it: nothing is rotated away.
        "logs": {"max_bytes": "64MiB", "files": 2 + lines * (len(filling) + 32) // (64 << 20)},
    }
    cluster.change("PUT", f"/api/v1/services/{SERVICE}", service)
    wait(done.exists, "the replica has not written its log")


def read_log(cluster: LocalCluster, to: Path) -> float:
    """Run the command with its output in a file; return its seconds."""
    command = [sys.executable, "-m", "zlayer_native.cli", "service", "logs", SERVICE]
    command += ["--addr", cluster.addresses.api, "--token-file", str(cluster.token_file)]
    with to.open("wb") as file:
        began = time.monotonic()
        subprocess.run(command, stdout=file, check=True)
        return time.monotonic() - began


def is_whole(file: Path, lines: int, filling: str) -> bool:
    """Return whether the file has each line once, in order, beside the guard's own lines."""
    number = 0
    with file.open() as printed:
        for line in printed:
            if line == f"{SERVICE}.0 | {number:010}{filling}\n":
                number += 1
            elif not line.startswith(f"{SERVICE}.0 * "):
                return False
    return number == lines


def worker_events(cluster: LocalCluster) -> list[str]:
    """Return the kinds of the events about the liveness of nodes."""
    events = cluster.get("/api/v1/cluster/events", **{"class": "liveness"})["items"]
    return [event["kind"] for event in events]


def measure(megabytes: float, line_bytes: int, rounds: int) -> dict[str, Any]:
    """Write a log of this size, and read it so many times."""
    lines, filling = (
        int(megabytes * 1e6 / line_bytes),
        "x" * (line_bytes - NUMBER_BYTES - END_BYTES),
    )
    with LocalCluster() as cluster:
        cluster.start_workers([WORKER])
        write_log(cluster, lines, filling)
        before, printed = worker_events(cluster), cluster.folder / "printed"
        seconds, whole = [], []
        for _ in range(rounds):
            seconds.append(read_log(cluster, printed))
            whole.append(is_whole(printed, lines, filling))
        return {
            "megabytes": megabytes,
            "line_bytes": line_bytes,
            "seconds": [round(one, 2) for one in seconds],
            "megabytes_per_second": round(megabytes / statistics.median(seconds), 1),
            "is_whole": all(whole),
            "worker_events": worker_events(cluster)[len(before) :],
        }


def main() -> None:
    """Measure, and print the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=float, default=200, help="size of the log")
    parser.add_argument("--line-bytes", type=int, default=100, help="length of a line")
    parser.add_argument("--rounds", type=int, default=3, help="times that the log is read")
    args = parser.parse_args()
    if args.megabytes <= 0 or args.rounds < 1 or args.line_bytes < NUMBER_BYTES + END_BYTES:
        parser.error("--megabytes and --rounds must be above 0, and --line-bytes at least 11")
    result = measure(args.megabytes, args.line_bytes, args.rounds)
    print(json.dumps(result))
    if not result["is_whole"] or result["worker_events"]:
        raise SystemExit(1)


if __name__ == "__main__":
    main()

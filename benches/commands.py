"""Commands as whole processes, beside the same commands of an earlier commit.

One server and one worker on loopback. The earlier commit's Python is taken from git, and runs with
the packages that are installed now. All commands take turns, in shuffled order. Prints one JSON
object.
"""

import argparse
import json
import random
import resource
import subprocess
import sys
import time
from pathlib import Path
from statistics import median
from subprocess import DEVNULL

from zlayer_native import blocking
from zlayer_native._bridge import build
from zlayer_native.node.temporary.local_cluster import LocalCluster
from zlayer_native.node.temporary.settling import wait_settled
from zlayer_native.system.processes.child_process import plain_environment

ROOT = Path(__file__).resolve().parents[1]
WAIT_SECS = 120.0
COMPARED = ("status", "kv get key", "run -- true")
EXEC = "exec box -- true"


def timed(words: str, env: dict[str, str]) -> tuple[float, float]:
    """Run a command; return its time and its CPU time, in milliseconds."""

    def clocks() -> tuple[float, float]:
        return time.monotonic(), sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    program, before = Path(sys.executable).with_name("zlayerd"), clocks()
    subprocess.run([program, *words.split()], env=env, stdin=DEVNULL, stdout=DEVNULL, check=True)
    after = clocks()
    return (after[0] - before[0]) * 1000, (after[1] - before[1]) * 1000


def prepared(cluster: LocalCluster, commit: str) -> dict[str, dict[str, str]]:
    """Give the commands what they ask for; return the environment of each version."""
    (server,) = cluster.servers.values()
    cluster.start_workers(["worker"])
    wait_settled([server], [*cluster.workers.values()], WAIT_SECS)
    with blocking.connect(server.url, token_file=server.admin_token) as library:
        library.values.put("key", b"value")
        box = {"name": "box", "exec": ["sleep", "9999"], "update": {"healthy_for": "10ms"}}
        library.services.wait(library.services.apply(box), WAIT_SECS)
    archive = subprocess.check_output(["git", "archive", commit, "python"], cwd=ROOT)
    subprocess.run(["tar", "x"], cwd=cluster.folder, input=archive, check=True)
    env = {"ZLAYER_ADDR": server.url, "ZLAYER_TOKEN_FILE": str(server.admin_token)}
    env = plain_environment() | env | {"PYTHONDONTWRITEBYTECODE": ""}
    return {"now": env, "before": env | {"PYTHONPATH": str(cluster.folder / "python")}}


def main() -> None:
    """Measure, and print the medians."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--before", default="a44bb0f0", help="the earlier commit (%(default)s)")
    parser.add_argument("--rounds", type=int, default=21, help="turns of each (%(default)s)")
    args = parser.parse_args()
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")
    turns = [(words, when) for words in COMPARED for when in ("now", "before")] + [(EXEC, "now")]
    times: dict[tuple[str, str], list[tuple[float, float]]] = {turn: [] for turn in turns}
    with LocalCluster(servers=1, start_secs=WAIT_SECS) as cluster:
        environments = prepared(cluster, args.before)
        for _ in range(1 + args.rounds):  # The first one compiles.
            for words, when in random.sample(turns, len(turns)):
                times[words, when].append(timed(words, environments[when]))
    result = {**vars(args), "is_optimised": build.is_optimised()}
    for index, clock in enumerate(("p50_ms", "cpu_p50_ms")):
        ms = {turn: round(median(one[index] for one in times[turn][1:]), 1) for turn in turns}
        result[clock] = rows = {words: {"now": ms[words, "now"]} for words in (*COMPARED, EXEC)}
        for words in COMPARED:
            before = ms[words, "before"]
            rows[words] |= {"before": before, "ratio": round(ms[words, "now"] / before, 3)}
        rows[EXEC]["more_than_status"] = round(ms[EXEC, "now"] - ms["status", "now"], 1)
    print(json.dumps(result))


if __name__ == "__main__":
    main()

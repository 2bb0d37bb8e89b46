"""A queue of 10,000 runs in 100 projects: a submission, and `zlayerd queue` beside `status`.

One server, and one worker that has room for one run. A submission is a whole request: HTTP, the
decision, and its commit. `first_submit` is one while the queue is short. Prints one JSON object.
"""

import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from benches.commands import timed
from zlayer_native.node.temporary.local_cluster import LocalCluster

PROJECTS, RUNS, ROUNDS = 100, 10_000, 15
JOB = {"exec": ["sleep", "3600"], "resources": {"cpu": 0.6 * len(os.sched_getaffinity(0))}}


def main() -> None:
    """Measure, and print the medians in milliseconds."""

    def submit(number: int) -> float:
        began = time.monotonic()
        cluster.change("PUT", f"/api/v1/jobs/run-{number}?project=p{number % PROJECTS}", JOB)
        return 1000 * (time.monotonic() - began)

    with LocalCluster() as cluster, ThreadPoolExecutor(4) as pool:
        cluster.start_workers(["worker"])
        for number in range(PROJECTS):
            cluster.change("POST", "/api/v1/projects", {"name": f"p{number}"})
        first = median(map(submit, range(PROJECTS)))
        list(pool.map(submit, range(PROJECTS, RUNS)))
        env = {"ZLAYER_ADDR": cluster.addresses.api, "ZLAYER_TOKEN_FILE": str(cluster.token_file)}
        rounds = [
            {"submit": submit(number), **{one: timed(one, env)[0] for one in ("queue", "status")}}
            for number in range(RUNS, RUNS + ROUNDS)
        ]
    medians = {name: round(median(one[name] for one in rounds), 1) for name in rounds[0]}
    print(json.dumps({"first_submit": round(first, 1), **medians}))


if __name__ == "__main__":
    main()

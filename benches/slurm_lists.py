"""The time and the requests of `squeue` and `sacct`, with a tenth of the jobs and with all.

One server, and one worker whose room the first scripts take. Each time is the median of five whole
commands. Prints one JSON object; the exit code is 1 if ten times the jobs take more than ten times
as long, or if they add more than one request for each 200 jobs.
"""

import argparse
import contextlib
import io
import json
import os
import statistics
import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from benches.many_scripts import submit
from zlayer_native._bridge import build
from zlayer_native.cli.verbs.slurm.running import run_command
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.target import Secret, parse_address
from zlayer_native.node.temporary.local_cluster import LocalCluster

COMMANDS = {"squeue": ["--noheader"], "sacct": ["--noheader", "--allocations"]}
ROUNDS = 5
RATIO_MAX = 10
JOBS_PER_REQUEST_MIN = 200


def count_requests(name: str) -> int:
    """Run a command in this process, and return the number of its requests."""
    with (
        mock.patch.object(Api, "_call", autospec=True, side_effect=Api._call) as call,
        contextlib.redirect_stdout(io.StringIO()),
    ):
        assert run_command(name, COMMANDS[name]) == 0
    return call.call_count


def measure(name: str, jobs: int) -> dict[str, float]:
    """Time a command, which must list all jobs."""
    command = [sys.executable, "-m", "zlayer_native.cli.slurm", name, *COMMANDS[name]]
    times = []
    for _ in range(ROUNDS):
        start = time.perf_counter()
        printed = subprocess.check_output(command)
        times.append(time.perf_counter() - start)
        assert len(printed.splitlines()) == jobs
    seconds = round(statistics.median(times), 3)
    return {"jobs": jobs, "seconds": seconds, "requests": count_requests(name)}


def main() -> int:
    """Measure, and print the figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=10_000)
    jobs = parser.parse_args().jobs
    if not 100 <= jobs <= 20_000:
        parser.error("--jobs must be 100 to 20,000")
    figures: dict[str, list[dict[str, float]]] = {name: [] for name in COMMANDS}
    with LocalCluster() as cluster:
        cluster.start_workers(["worker"])
        os.environ.update(ZLAYER_ADDR=cluster.server.url, ZLAYER_TOKEN_FILE=str(cluster.token_file))
        token = Secret(cluster.token_file.read_text().strip(), "the benchmark")
        with Api([parse_address(cluster.server.url)], token, timeout=60) as api:
            for count in range(1, jobs + 1):
                submit(api, count, cluster.folder)
                for name in COMMANDS if count in (jobs // 10, jobs) else ():
                    figures[name].append(measure(name, count))
    print(json.dumps({"optimised": build.is_optimised(), **figures}))
    return any(
        many["seconds"] > RATIO_MAX * few["seconds"]
        or many["requests"] > few["requests"] + jobs / JOBS_PER_REQUEST_MIN
        for few, many in figures.values()
    )


if __name__ == "__main__":
    sys.exit(main())

"""The server's CPU time for one `sbatch`: behind a long queue of scripts, and behind hardly any.

One server, and one worker whose room the first scripts take. Each script has its own text, and one
of four sizes. Prints one JSON object; the exit code is 1 if the last tenth of the submissions has
cost more than 1.3 times as much as the first.
"""

import argparse
import json
import sys
from pathlib import Path

import psutil

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from zlayer_native._bridge import build
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.target import Secret, parse_address
from zlayer_native.node.temporary.local_cluster import LocalCluster
from zlayer_native.slurm import arguments
from zlayer_native.slurm.request import Caller, Request
from zlayer_native.slurm.script import read_script
from zlayer_native.slurm.submission import Submission

RATIO_MAX = 1.3
#: Submissions that are not measured: they start tasks, and the server imports modules for them.
WARM_UP = 50


def submit(api: Api, number: int, folder: Path) -> None:
    """Make the requests of one `sbatch`."""
    text = (
        f"#!/bin/sh\n#SBATCH --mem {100 + number % 4}M -o /dev/null\nexec sleep {3600 + number}\n"
    )
    script = read_script(text.encode(), "job.sh")
    caller = Caller(str(folder), "login", 0o22, {"PATH": "/usr/bin:/bin"})
    Submission(api, Request(arguments.merged(script.given), script, ["job.sh"], caller)).submit()


def measure(scripts: int) -> list[float]:
    """Return the milliseconds of a submission in each tenth."""
    tenths, each = [], scripts // 10
    with LocalCluster() as cluster:
        cluster.start_workers(["worker"])
        server = psutil.Process(cluster.server.pid)
        secret = Secret(cluster.token_file.read_text().strip(), "the benchmark")
        with Api([parse_address(cluster.server.url)], secret, timeout=60) as api:
            for number in range(WARM_UP):
                submit(api, number, cluster.folder)
            for first in range(WARM_UP, WARM_UP + 10 * each, each):
                before = sum(server.cpu_times()[:2])
                for number in range(first, first + each):
                    submit(api, number, cluster.folder)
                tenths.append(round(1000 * (sum(server.cpu_times()[:2]) - before) / each, 2))
    return tenths


def main() -> int:
    """Measure, and print the figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scripts", type=int, default=20_000)
    scripts = parser.parse_args().scripts
    if not 500 <= scripts <= 50_000:
        parser.error("--scripts must be 500 to 50,000")
    tenths = measure(scripts)
    ratio = round(tenths[-1] / tenths[0], 2)
    figures = {"scripts": scripts, "cpu_ms_by_tenth": tenths, "last_over_first": ratio}
    print(json.dumps({"optimised": build.is_optimised(), **figures}))
    return int(ratio > RATIO_MAX)


if __name__ == "__main__":
    sys.exit(main())

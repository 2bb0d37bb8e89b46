"""What an enrolment costs a server: its TLS handshake, the checks, the commit and the certificate.

Each round starts a server and enrols workers of the load generator. Prints one JSON object.
"""

import argparse
import json
import statistics

from zlayer_native._bridge.load import run_load
from zlayer_native.node.temporary.local_cluster import LocalCluster


def measure(workers: int) -> float:
    """Enrol so many workers at a new server; return its CPU time for each, milliseconds."""
    with LocalCluster() as cluster:
        load = {
            **cluster.load_options(workers),
            "phase": "paced",
            "seconds": 0.5,
        }
        enrolled = run_load(load)["enroll"]
    return round(float(1000 * enrolled["server_cpu_seconds"] / enrolled["count"]), 2)


def main() -> None:
    """Measure, and print the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=1000, help="of each round")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    rounds = [measure(args.workers) for _ in range(args.rounds)]
    report = {"workers": args.workers, "server_cpu_ms": statistics.median(rounds), "rounds": rounds}
    print(json.dumps(report))


if __name__ == "__main__":
    main()

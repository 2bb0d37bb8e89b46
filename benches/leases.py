"""Renewals of a million leases, in Rust and from Python, as one JSON object.

Runs the criterion benchmark of the core (it needs cargo), then that of pytest-benchmark.
"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
RUST = ("random", "sequential", "std_hash_map_and_binary_heap")
PYTHON = {
    "test_renew_many_rust": "lease_table",
    "test_renew_many_dict_alone": "dict_alone",
    "test_renew_many_dict_and_heap": "dict_and_heap",
}


def rust_ns(criterion: Path) -> dict[str, float]:
    """Return the median nanoseconds of each way to renew a lease, from criterion's folder."""
    found = {}
    for name in RUST:
        estimates = json.loads(
            (criterion / "lease_renew" / name / "new/estimates.json").read_text()
        )
        found[name] = round(estimates["median"]["point_estimate"], 1)
    return found


def python_ms(report: dict[str, Any]) -> dict[str, float]:
    """Return the median milliseconds of a batch from a report of pytest-benchmark."""
    medians = {one["name"]: one["stats"]["median"] * 1000 for one in report["benchmarks"]}
    return {name: round(medians[test], 3) for test, name in PYTHON.items()}


def main() -> None:
    """Run both benchmarks."""
    rust = ["cargo", "bench", "--quiet", "--locked", "-p", "zlayer-lease-bench"]
    rust += ["--bench", "lease", "--", "lease_renew/"]
    python = [sys.executable, "-m", "pytest", "-q"]
    python += ["--pyargs", "zlayer_native.bench.suites.test_lease_table"]
    python += ["-k", "renew_many", "--benchmark-only"]
    with tempfile.TemporaryDirectory() as folder:
        report = Path(folder) / "report.json"
        for command in (rust, [*python, f"--benchmark-json={report}"]):
            env = {**os.environ, "CRITERION_HOME": folder}
            subprocess.run(command, cwd=ROOT, check=True, stdout=sys.stderr, env=env)
        found = {
            "renew_ns_a_million_leases": rust_ns(Path(folder)),
            "python_renew_many_of_a_million_leases_median_ms": python_ms(
                json.loads(report.read_text())
            ),
        }
    print(json.dumps(found))


if __name__ == "__main__":
    main()

"""Time from one changed line of code until the new process runs, with unchanged requirements.

Each round changes the program, and runs `zlayerd service apply`. It is timed from the start of that
command until the program has imported its package. Prints one JSON object. The exit code is 1 if
the median is above one second. Needs no network: the package is a local wheel.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.waiting import wait  # noqa: E402 - after the path is set
from tests.packages import wheel  # noqa: E402
from zlayer_native.node.temporary.local_cluster import LocalCluster  # noqa: E402

SECONDS_MAX = 1.0
PROGRAM = "import pathlib, time, greeter\npathlib.Path({mark!r}).touch()\ntime.sleep(3600)\n"
SERVICE = {
    "name": "app",
    "artifact": "./app",
    "requirements": "requirements.txt",
    "exec": ["python", "main.py"],
    "update": {"healthy_for": "0s"},
}


def deploy(cluster: LocalCluster, folder: Path, number: int) -> tuple[float, float]:
    """Apply a new program; return the seconds until the command ended, and until it ran."""
    mark = folder / f"ran-{number}"
    (folder / "app/main.py").write_text(PROGRAM.format(mark=str(mark)))
    command = [sys.executable, "-m", "zlayer_native.cli", "service", "apply", "-f", "app.json"]
    command += ["--addr", cluster.addresses.api, "--token-file", str(cluster.token_file)]
    began = time.time()
    subprocess.run(command, cwd=folder, check=True, capture_output=True)
    applied = time.time()
    wait(mark.exists, "the new process does not run")
    wait(lambda: cluster.get("/api/v1/services/app")["phase"] == "done", "the update is not done")
    return applied - began, mark.stat().st_mtime - began


def main() -> None:
    """Measure, and print the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--files", type=int, default=100, help="other modules of the program")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        wheel(folder / "wheels", "greeter", "1.0")
        os.environ |= {"UV_FIND_LINKS": str(folder / "wheels"), "UV_OFFLINE": "1"}
        (folder / "app").mkdir()
        (folder / "app/requirements.txt").write_text("greeter\n")
        for number in range(options.files):
            (folder / f"app/module_{number}.py").write_text(f"VALUE = {number}\n" * 300)
        (folder / "app.json").write_text(json.dumps(SERVICE))
        with LocalCluster() as cluster:
            cluster.start_workers(["worker"])
            _, *rounds = (deploy(cluster, folder, one) for one in range(options.rounds + 1))
    commands, totals = zip(*rounds, strict=True)
    result = {
        "median_seconds": round(statistics.median(totals), 3),
        "max_seconds": round(max(totals), 3),
        "median_command_seconds": round(statistics.median(commands), 3),
    }
    print(json.dumps(result))
    sys.exit(result["median_seconds"] > SECONDS_MAX)


if __name__ == "__main__":
    main()

"""Containers here and under `podman run`, in turns: a start, an array, and idle memory.

Both run the same cached image with crun, on the host's network. A start is timed from the request
until the program has made a file. Prints one JSON object; the exit code is 1 if a bar is missed.
Needs root and `make test-programs-setup`.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.waiting import wait  # noqa: E402 - after the path is set
from tests.cluster.containers.registry import Registry  # noqa: E402
from tests.cluster.containers.rig import Rig, processes  # noqa: E402
from tests.harness import cluster  # noqa: E402
from tests.ports import free_port  # noqa: E402

START_RATIO_MAX, RATE_RATIO_MIN, IDLE_MIB_MAX = 0.3, 10.0, 2.0
PARALLEL, IDLE_REPLICAS = 4, 20
#: crun refuses a machine with both versions of cgroups. This runs in a mount namespace of its own.
_HYBRID = 'c=/sys/fs/cgroup; [ ! -d $c/unified ] || mount --bind $c/unified $c; exec "$@"'


def measure(rig: Rig, folder: Path, rounds: int, tasks: int) -> dict[str, Any]:
    """Return the medians, and their ratios."""
    podman = ["podman", f"--root={folder}/p", f"--runroot={folder}/r", f"--tmpdir={folder}/t"]
    podman += ["--storage-driver=overlay", "--events-backend=none", "--cgroup-manager=cgroupfs"]
    run = [*podman, "run", "--rm", "--network=host", "--cgroups=disabled"]
    run += ["--ulimit=nofile=1024", "--ulimit=nproc=1024"]  # Its defaults may exceed the machine's.
    keys = {"image": rig.pinned(rig.image), **rig.on("root")}
    (marks := folder / "marks").mkdir()
    marks.chmod(0o777)
    _call(*podman, "pull", "--tls-verify=false", rig.image)
    rig.job("pull", "true", **keys)

    def start(begin: Callable[[], object]) -> float:
        (mark := marks / "up").unlink(missing_ok=True)
        began = time.time()
        begin()
        wait(mark.exists, "the program has not run")
        return 1000 * (mark.stat().st_mtime - began)

    def one_round(number: int) -> dict[str, float]:
        volumes, script = {"m": {"host": str(marks), "at": "/m"}}, ": >/m/up; exec sleep 600"
        ours = start(lambda: rig.declare("services", "one", script, volumes=volumes, **keys))
        rig.end("one")
        theirs = start(lambda: _call(*run, f"-v={marks}:/m", rig.image, "sh", "-c", ": >/m/up"))
        began = time.time()
        rig.declare("jobs", f"a{number}", "", exec=["true"], count=tasks, parallel=PARALLEL, **keys)
        rig.api.jobs.wait(f"a{number}")
        between = time.time()
        _call("xargs", f"-P{PARALLEL}", "-n1", *run, rig.image, "true", given="x\n" * (tasks // 10))
        return {
            "start_ms": ours,
            "podman_start_ms": theirs,
            "tasks_per_s": tasks / (between - began),
            "podman_tasks_per_s": tasks // 10 / (time.time() - between),
        }

    found = [*map(one_round, range(rounds))]
    result = {key: statistics.median(one[key] for one in found) for key in found[0]}
    rig.service(name := f"idle-{os.getpid()}", replicas=IDLE_REPLICAS, **keys)
    beside = [one for one in processes(name) if one.name().startswith("zlayer-")]
    return result | {
        "start_ratio": result["start_ms"] / result["podman_start_ms"],
        "rate_ratio": result["tasks_per_s"] / result["podman_tasks_per_s"],
        "idle_pss_mib": sum(one.memory_full_info().pss for one in beside) / IDLE_REPLICAS / 2**20,
    }


def _call(*command: str, given: str = "") -> None:
    subprocess.run(command, input=given, text=True, check=True, stdout=subprocess.DEVNULL)


def main() -> None:
    """Measure, and print the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--tasks", type=int, default=400, help="Podman runs a tenth as many")
    parser.add_argument("--folder", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if (folder := options.folder) is None:
        os.environ["PATH"] += f":{ROOT}/target/programs/bin"
        with tempfile.TemporaryDirectory() as name:
            again = [sys.executable, *sys.argv, f"--folder={name}"]
            sys.exit(subprocess.call(["unshare", "--mount", "sh", "-c", _HYBRID, "-", *again]))
    with (
        Registry(folder, free_port()).running() as registry,
        cluster(folder, heartbeat_grace=300) as running,
        Rig(running, registry) as rig,
    ):
        result = measure(rig, folder, options.rounds, options.tasks)
    print(json.dumps({key: round(value, 2) for key, value in result.items()}))
    is_quick = result["start_ratio"] <= START_RATIO_MAX and result["rate_ratio"] >= RATE_RATIO_MIN
    sys.exit(not is_quick or result["idle_pss_mib"] > IDLE_MIB_MAX)


if __name__ == "__main__":
    main()

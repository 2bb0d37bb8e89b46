"""One more process, from the request to its first byte: Docker Swarm and Slurm on this machine.

The counterpart of `scale` in `zlayerd bench dispatch`, with the same process. Both run in network,
mount and host name namespaces of their own, as root, and come from Debian's packages: `docker.io`;
`slurmctld`, `slurmd`, `slurm-client` and `munge`. Each has one server, ours has three.
"""

import argparse
import io
import json
import os
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from benches.peers.sandboxed import ADDRESS, daemon, enter_namespaces, run, slurm_cluster, succeeds  # noqa: E402
from benches.peers.waiting import wait  # noqa: E402 - after the path is set
from zlayer_native.bench.first_bytes import FirstBytes  # noqa: E402
from zlayer_native.bench.stats import quantile  # noqa: E402


def swarm(folder: Path, first_bytes: FirstBytes, rounds: int) -> list[float]:
    """Raise the replicas of a service by one, through the API of the one manager."""
    os.environ["DOCKER_HOST"] = f"unix://{folder}/docker.sock"
    flags = ["--data-root", f"{folder}/data", "--exec-root", f"{folder}/exec"]
    flags += ["--pidfile", f"{folder}/docker.pid", "--host", os.environ["DOCKER_HOST"]]
    flags += ["--iptables=false", "--bridge=none"]
    transport = httpx.HTTPTransport(uds=f"{folder}/docker.sock")
    with (
        daemon(folder, "dockerd", *flags),
        httpx.Client(transport=transport, base_url="http://docker", timeout=60) as api,
    ):
        wait(lambda: succeeds("docker", "version"), "dockerd does not answer")
        run("docker", "import", "-", "host", data=_image())
        run("docker", "swarm", "init", "--advertise-addr", ADDRESS)
        create = ["docker", "service", "create", "--detach", "--name", "bench", "--network", "host"]
        create += ["--mount", "type=bind,src=/usr,dst=/usr,readonly"]
        create += ["--mount", f"type=bind,src={folder},dst={folder}"]
        run(*create, "host", *first_bytes.command)
        first_bytes.wait()
        times = []
        for _ in range(rounds):
            shown = api.get("/services/bench").json()
            spec, version = shown["Spec"], shown["Version"]["Index"]
            spec["Mode"]["Replicated"]["Replicas"] += 1
            began_ns = time.monotonic_ns()
            query = {"version": version}
            api.post("/services/bench/update", params=query, json=spec).raise_for_status()
            times.append((first_bytes.wait() - began_ns) / 1e6)
        run("docker", "service", "rm", "bench")
        wait(lambda: not run("docker", "ps", "-q"), "containers do not end")
        return times


def _image() -> bytes:
    """Make an image without files: its programs are the host's."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as image:
        for name in ("bin", "lib", "lib64"):
            link = tarfile.TarInfo(name)
            link.type, link.linkname = tarfile.SYMTYPE, f"usr/{name}"
            image.addfile(link)
    return data.getvalue()


def slurm(folder: Path, first_bytes: FirstBytes, rounds: int) -> list[float]:
    """Run a job of one process with `srun`, whose own start counts."""
    with slurm_cluster(folder):
        times = []
        for _ in range(rounds):
            began_ns = time.monotonic_ns()
            job = subprocess.Popen(["srun", *first_bytes.command], stderr=subprocess.DEVNULL)
            times.append((first_bytes.wait() - began_ns) / 1e6)
            run("scancel", "--user=root")
            job.wait()
        return times


RUNS: dict[str, Callable[[Path, FirstBytes, int], list[float]]] = {"swarm": swarm, "slurm": slurm}


def inside(systems: list[str], rounds: int) -> dict[str, Any]:
    report: dict[str, Any] = {}
    for name in systems:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
            path = Path(folder)
            with FirstBytes(path / "first-bytes") as first_bytes:
                spawned = [first_bytes.spawn() for _ in range(rounds)]
                times = RUNS[name](path, first_bytes, rounds)
        report[name] = {
            "rounds": rounds,
            "first_byte_p50_ms": round(quantile(times, 0.5), 2),
            "first_byte_p99_ms": round(quantile(times, 0.99), 2),
            "spawn_p50_ms": round(quantile(spawned, 0.5), 2),
        }
    return report


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--systems", nargs="+", choices=list(RUNS), default=list(RUNS))
    parser.add_argument("--rounds", type=int, default=30)
    args = parser.parse_args()
    enter_namespaces()
    print(json.dumps(inside(args.systems, args.rounds), indent=1))


if __name__ == "__main__":
    main()

"""How fast an artifact reaches several workers, against curl from nginx over TLS with sha256sum.

The two take turns. Ours is timed from the request that declares the service until every replica
runs; the upload is timed separately. Prints one JSON object. The exit code is 1 if ours takes more
than 1.5 times as long, if a process grows by more than 64 MiB, or if a heartbeat was late.
Needs nginx, curl, openssl and sha256sum, and disk space for the file times the workers, plus two.
"""

import argparse
import contextlib
import json
import os
import shutil
import socket
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benches.peers.waiting import wait  # noqa: E402 - after the path is set
from benches.service_logs import worker_events  # noqa: E402
from zlayer_native.node.temporary.local_cluster import LocalCluster  # noqa: E402

RATIO_MAX, GROWTH_MIB_MAX = 1.5, 64
#: Seconds for one transfer to all workers.
TRANSFER_SECS_MAX = 600

NGINX = """
daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
http {{
    access_log off;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .;
    scgi_temp_path .;
    server {{
        listen 127.0.0.1:{port} ssl; root .;
        ssl_protocols TLSv1.3; ssl_certificate nginx.pem; ssl_certificate_key nginx.key;
    }}
}}
"""
CERTIFICATE = (
    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=bench"
    " -addext subjectAltName=IP:127.0.0.1 -keyout nginx.key -out nginx.pem"
)
DOWNLOAD = 'curl -sSf --noproxy "*" --cacert nginx.pem -o "$1" "$2" && sha256sum "$1"'


@contextlib.contextmanager
def nginx(folder: Path) -> Iterator[str]:
    """Serve a folder over TLS; yield the address."""
    program = shutil.which("nginx") or str(ROOT / "target/programs/bin/nginx")
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    subprocess.run(CERTIFICATE.split(), cwd=folder, check=True, capture_output=True)
    (folder / "nginx.conf").write_text(NGINX.format(port=port))

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen([program, "-p", str(folder), "-c", "nginx.conf", "-e", "stderr"]) as run:
        try:
            wait(listens, "nginx does not listen")
            yield f"https://127.0.0.1:{port}"
        finally:
            run.terminate()


@contextlib.contextmanager
def memory_growth(pids: dict[str, int]) -> Iterator[dict[str, float]]:
    """Yield the largest growth of each process's resident memory during the block, in MiB."""
    processes = {name: psutil.Process(pid) for name, pid in pids.items()}
    before = {name: process.memory_info().rss for name, process in processes.items()}
    growth, ended = dict.fromkeys(pids, 0.0), threading.Event()

    def sample() -> None:
        while not ended.wait(0.05):
            for name, process in processes.items():
                grown = (process.memory_info().rss - before[name]) / (1 << 20)
                growth[name] = max(growth[name], round(grown, 1))

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield growth
    finally:
        ended.set()
        thread.join()


def time_curl(folder: Path, url: str, count: int) -> float:
    """Download and hash the file so many times at once; return the seconds."""
    copies = [folder / f"copy-{number}" for number in range(count)]
    began = time.monotonic()
    commands = (["sh", "-c", DOWNLOAD, "sh", str(copy), url] for copy in copies)
    running = [subprocess.Popen(one, cwd=folder, stdout=subprocess.DEVNULL) for one in commands]
    codes = [one.wait() for one in running]
    seconds = time.monotonic() - began
    if any(codes):
        raise SystemExit("curl failed")
    for copy in copies:
        copy.unlink()
    return seconds


def time_ours(cluster: LocalCluster, file: Path) -> tuple[float, float, int]:
    """Ship the file; return the seconds of the upload and the transfer, and `apply`'s peak MiB."""
    started = cluster.folder / "started"
    started.mkdir()
    service = {
        "name": "large",
        "artifact": str(file),
        "exec": ["sh", "-c", 'touch "$0/$$" && exec sleep 3600', str(started)],
        "replicas": 0,
        "place": {"max_per_node": 1},
    }
    declared = cluster.folder / "large.json"
    declared.write_text(json.dumps(service))
    command = [sys.executable, "-m", "zlayer_native.cli", "service", "apply", "-f", str(declared)]
    command += ["--addr", cluster.addresses.api, "--token-file", str(cluster.token_file)]
    began = time.monotonic()
    quiet = [(os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)]
    _, status, usage = os.wait4(
        os.posix_spawn(command[0], command, os.environ, file_actions=quiet), 0
    )
    if status:
        raise SystemExit("apply failed")
    uploaded, count = time.monotonic(), len(cluster.workers)
    cluster.change("POST", "/api/v1/services/large/scale", {"replicas": count})
    while len(list(started.iterdir())) < count:
        if time.monotonic() - uploaded > TRANSFER_SECS_MAX:
            raise SystemExit("the replicas have not started")
        time.sleep(0.01)
    return uploaded - began, time.monotonic() - uploaded, usage.ru_maxrss >> 10


def one_round(mebibytes: int, workers: int) -> dict[str, Any]:
    """Measure both ways, with a new cluster and a new file."""
    with LocalCluster({"artifacts.max_size": f"{mebibytes}MiB"}) as cluster:
        cluster.start_workers([f"worker-{number}" for number in range(workers)])
        wait(lambda: ready_nodes(cluster) == workers, "the workers are not ready")
        file = cluster.folder / "large.bin"
        with file.open("wb") as content:
            content.writelines(os.urandom(1 << 20) for _ in range(mebibytes))
        os.sync()
        with nginx(cluster.folder) as address:
            curl = time_curl(cluster.folder, f"{address}/{file.name}", workers)
        os.sync()
        before = len(worker_events(cluster))
        daemons = {"server": cluster.server, **cluster.workers}
        with memory_growth({name: one.pid for name, one in daemons.items()}) as growth:
            upload, ours, peak = time_ours(cluster, file)
        logs = [(cluster.folder / f"{name}.log").read_text() for name in cluster.workers]
        return {
            "curl_seconds": round(curl, 2),
            "seconds": round(ours, 2),
            "upload_seconds": round(upload, 2),
            "growth_mib": growth,
            "liveness_events": worker_events(cluster)[before:],
            "apply_peak_mib": peak,
            # A worker drops its connection if a heartbeat is not answered within two seconds.
            "reconnects": sum(log.count("disconnected") for log in logs),
        }


def ready_nodes(cluster: LocalCluster) -> int:
    """Return how many workers are ready."""
    return sum(node["state"] == "Ready" for node in cluster.get("/api/v1/cluster/nodes")["items"])


def main() -> None:
    """Measure, and print the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mebibytes", type=int, default=1024, help="size of the artifact")
    parser.add_argument("--workers", type=int, default=5, help="workers that fetch it at once")
    parser.add_argument("--rounds", type=int, default=3, help="turns of each")
    args = parser.parse_args()
    rounds = [one_round(args.mebibytes, args.workers) for _ in range(args.rounds)]
    ratio = statistics.median(one["seconds"] / one["curl_seconds"] for one in rounds)
    growth = max(max(one["growth_mib"].values()) for one in rounds)
    was_late = any(one["liveness_events"] or one["reconnects"] for one in rounds)
    summary = {"ratio": round(ratio, 2), "growth_mib": growth, "late_heartbeats": was_late}
    print(
        json.dumps(
            {"mebibytes": args.mebibytes, "workers": args.workers, **summary, "rounds": rounds}
        )
    )
    sys.exit(ratio > RATIO_MAX or growth > GROWTH_MIB_MAX or was_late)


if __name__ == "__main__":
    main()

"""What strangers' TLS handshakes cost the worker port, and heartbeats of workers beside them.

Each client replays one ClientHello and hangs up after the server's first message: the server has
done its share of the cryptography then, the client none. Prints one JSON object, with medians of
rounds without the clients and with them, in turn.
"""

import contextlib
import datetime
import json
import multiprocessing
import os
import platform
import socket
import ssl
import statistics
import subprocess
import time
from multiprocessing.synchronize import Event
from pathlib import Path
from typing import Any

from zlayer_native._bridge.load import run_load
from zlayer_native.node.temporary.local_cluster import LocalCluster

ROUNDS = 3
WORKERS = 200
#: Seconds of heartbeats in a round.
SECONDS = 10.0
CLIENTS = 2


def client_hello(name: str) -> bytes:
    """Return the bytes of a ClientHello with this server name."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols(["h2"])
    sent = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), sent, server_hostname=name).do_handshake()
    return sent.read()


def dial(address: tuple[str, int], hello: bytes, stop: Event) -> None:
    """Begin handshakes one after the other, until told to stop."""
    while not stop.is_set():
        with socket.create_connection(address, 5) as dialled:
            dialled.sendall(hello)
            dialled.recv(4096)


def cpu_seconds(pid: int) -> float:
    """Return the processor time of a process, user and system."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def beats(cluster: LocalCluster) -> dict[str, Any]:
    """Enrol and connect workers, and let them beat in turn."""
    load = {
        **cluster.load_options(WORKERS),
        "seconds": SECONDS,
        "in_turn_seconds": SECONDS,
        "phase": "in-turn",
        "in_flight": 1,
    }
    return run_load(load)


def failed(cluster: LocalCluster) -> float:
    """Return the number of handshakes that were not finished."""
    return cluster.metrics()["zlayer_handshakes_failed_total"]


def medians(rounds: list[dict[str, Any]]) -> dict[str, float]:
    """Return the median times to the answer of a heartbeat."""
    figures = ("ack_p50_ms", "ack_p99_ms")
    return {key: statistics.median(run["in_turn"][key] for run in rounds) for key in figures}


def commit() -> str:
    """Return the commit that is measured."""
    command = ["git", "describe", "--always", "--dirty"]
    return subprocess.run(command, check=False, capture_output=True, text=True).stdout.strip()


def main() -> None:
    """Measure, and print the result."""
    limits = "cluster.worker_limits"
    settings = {
        # In turn, a connection says more than a worker would.
        f"{limits}.beats_per_second_per_worker": 0,
        f"{limits}.bytes_per_second_per_worker": 0,
        "log.level": "warning",
    }
    alone, beside, rates, costs = [], [], [], []
    with LocalCluster(settings) as cluster:
        host, _, port = cluster.addresses.workers.rpartition(":")
        hello = client_hello(f"server.{cluster.addresses.cluster_id}.zlayer.internal")
        for _ in range(ROUNDS):
            alone.append(beats(cluster))
            stop = multiprocessing.Event()
            target = ((host, int(port)), hello, stop)
            clients = [multiprocessing.Process(target=dial, args=target) for _ in range(CLIENTS)]
            for client in clients:
                client.start()
            began, before = time.monotonic(), failed(cluster)
            beside.append(beats(cluster))
            rates.append((failed(cluster) - before) / (time.monotonic() - began))
            # The clients alone, for what one handshake costs.
            before, spent = failed(cluster), cpu_seconds(cluster.server.pid)
            time.sleep(SECONDS / 2)
            spent = cpu_seconds(cluster.server.pid) - spent
            costs.append(1000 * spent / (failed(cluster) - before))
            stop.set()
            for client in clients:
                client.join()
    report = {
        "what": "handshakes that strangers begin on the worker port, and heartbeats beside them",
        "command": "python benches/handshakes.py",
        "commit": commit(),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": {
            "cores": os.cpu_count(),
            "kernel": platform.release(),
            "load": round(os.getloadavg()[0], 1),
        },
        "rounds": ROUNDS,
        "workers": WORKERS,
        "handshakes_per_second": round(statistics.median(rates)),
        "server_cpu_ms_per_handshake": round(statistics.median(costs), 2),
        "heartbeats_alone": medians(alone),
        "heartbeats_beside": medians(beside),
        "false_suspects": sum(run["false_suspects"] for run in alone + beside),
    }
    print(json.dumps(report, indent=2))


if __name__ == "__main__":
    main()

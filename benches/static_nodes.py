"""What the nodes of mode `static` cost while nothing happens: each one probes all others.

Many nodes share a process, without services and without the HTTP API. Processor time is that of
these processes; traffic is that of the loopback device, headers included, so that it is run in a
network namespace of its own:

    unshare --net sh -c 'ip link set lo up && python benches/static_nodes.py'

Prints one JSON object.
"""

import argparse
import asyncio
import contextlib
import datetime
import json
import multiprocessing
import os
import platform
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from multiprocessing.queues import Queue
from multiprocessing.synchronize import Barrier
from pathlib import Path
from typing import Any

from zlayer_native import Cluster
from zlayer_native.identity.authority import Authority
from zlayer_native.node.config import Config
from zlayer_native.node.temporary.reserved_ports import ReservedPorts

#: Numbers of nodes. One alone is what a node costs without the others.
COUNTS = (1, 10, 30, 100)
#: Seconds of each measurement; the defaults of the mode make twelve probes of each node in it.
SECONDS = 60.0
INTERVAL, THRESHOLD = 5, 15
#: Nodes in one process: their connections are files, of which a process may have so many.
GROUP = 25
#: Seconds until all nodes know each other.
MEETING_SECS = 400.0


def configure(root: Path, count: int) -> list[Config]:
    """Write the same authority for each node; return their configurations."""
    # Not ephemeral ports: the probes of the first nodes would take those of later ones.
    reserved = ReservedPorts()
    ports = [reserved.port() for _ in range(count)]
    reserved.release()
    peers = [{"id": id_, "api_addr": f"127.0.0.1:{port}"} for id_, port in enumerate(ports, 1)]
    made = root / "authority"
    Authority.open_or_create(made)
    configs = []
    for peer in peers:
        data = root / str(peer["id"])
        shutil.copytree(made, data / "cluster")
        cluster = {
            "mode": "static",
            "node_id": peer["id"],
            "peers": peers,
            "heartbeat_interval": INTERVAL,
            "failure_threshold": THRESHOLD,
        }
        services = {"enabled": False}
        document = {"data_dir": str(data), "cluster": cluster, "services": services}
        configs.append(Config.model_validate(document))
    return configs


def sent_bytes() -> int:
    """Return what the loopback device has carried, headers included."""
    lines = Path("/proc/net/dev").read_text().splitlines()
    (loopback,) = (line.split() for line in lines if line.strip().startswith("lo:"))
    return int(loopback[9])


async def knows_all(node: Cluster, count: int) -> bool:
    """Whether a node finds all of them healthy."""
    found = await node.nodes(stale=True)
    return len(found) == count and all(each.state == "Ready" for each in found)


async def run_nodes(configs: list[Config], count: int, seconds: float, steps: Barrier) -> float:
    """Run some of `count` nodes; return the processor time that they took in so many seconds."""
    async with contextlib.AsyncExitStack() as exits:
        nodes = [await exits.enter_async_context(Cluster.open(config)) for config in configs]
        async with asyncio.timeout(MEETING_SECS):
            for node in nodes:
                while not await knows_all(node, count):  # noqa: ASYNC110 - nothing to wait on
                    await asyncio.sleep(0.5)
        await asyncio.to_thread(steps.wait, MEETING_SECS)
        # The first probes are over, and each node is probed at its usual times.
        await asyncio.sleep(2 * INTERVAL)
        await asyncio.to_thread(steps.wait, MEETING_SECS)
        spent = time.process_time()
        await asyncio.sleep(seconds)
        spent = time.process_time() - spent
        await asyncio.to_thread(steps.wait, MEETING_SECS)
        # Nobody was taken for dead meanwhile, and nobody stops before all have looked.
        assert all([await knows_all(node, count) for node in nodes]), "a node was lost"
        await asyncio.to_thread(steps.wait, MEETING_SECS)
    return spent


def run_group(
    configs: list[Config], count: int, seconds: float, steps: Barrier, results: Queue[float]
) -> None:
    """Run some of the nodes, as a process."""
    # Every two nodes have two connections, and both ends are on this machine.
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    results.put(asyncio.run(run_nodes(configs, count, seconds, steps)))


def measure(count: int, seconds: float) -> dict[str, Any]:
    """Run so many nodes, and return what each one costs."""
    context = multiprocessing.get_context("spawn")
    results: Queue[float] = context.Queue()
    with tempfile.TemporaryDirectory() as root:
        configs = configure(Path(root), count)
        groups = [configs[at : at + GROUP] for at in range(0, count, GROUP)]
        steps = context.Barrier(len(groups) + 1)
        running = [
            context.Process(target=run_group, args=(group, count, seconds, steps, results))
            for group in groups
        ]
        for process in running:
            process.start()
        try:
            steps.wait(MEETING_SECS)
            steps.wait(MEETING_SECS)
            began, carried = time.monotonic(), sent_bytes()
            steps.wait(MEETING_SECS)
            took, carried = time.monotonic() - began, sent_bytes() - carried
            steps.wait(MEETING_SECS)
            spent = sum(results.get(timeout=MEETING_SECS) for _ in groups)
        finally:
            steps.abort()
            for process in running:
                process.join(MEETING_SECS)
    return {
        "nodes": count,
        "cpu_ms_per_second_and_node": round(1000 * spent / took / count, 2),
        "bytes_per_second_and_node": round(carried / took / count),
    }


def main() -> None:
    """Measure, and print the result."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("--nodes", type=int, action="append", help="all of them unless given")
    parser.add_argument("--seconds", type=float, default=SECONDS)
    arguments = parser.parse_args()
    counts = arguments.nodes or COUNTS
    runs = []
    for count in counts:
        runs.append(measure(count, arguments.seconds))
        print(runs[-1], file=sys.stderr, flush=True)
    head = ["git", "describe", "--always", "--dirty"]
    report = {
        "what": "nodes of mode static that probe each other, and do nothing else",
        "command": "unshare --net sh -c 'ip link set lo up && python benches/static_nodes.py'",
        "commit": subprocess.run(head, check=False, capture_output=True, text=True).stdout.strip(),
        "date": datetime.datetime.now(datetime.UTC).date().isoformat(),
        "machine": {
            "cores": os.cpu_count(),
            "kernel": platform.release(),
            "load": round(os.getloadavg()[0], 1),
        },
        "heartbeat_interval_s": INTERVAL,
        "runs": runs,
    }
    print(json.dumps(report, indent=2))


if __name__ == "__main__":
    main()

"""A fleet of real mTLS workers with services, through the death of the leader and of a follower.

    python -m tests.cluster.long_runs.fleet --workers 100000 --servers 7 --hold 600

The workers are those of the load program: they report their replicas, and start no process.
"""

import argparse
import contextlib
import json
import math
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx
import psutil

from tests.cluster.support.servers import OneServer, Servers, servers
from tests.cluster.support.swarm import Swarm
from zlayer_native._bridge import build

#: Workers of one load process, which may have 20,000 descriptors.
SWARM_MAX = 15_000
REPLICAS = 100
#: The kernel tries every other port first, and searches long once those are used up: with its
#: default range, after 14,116 connections to one server.
PORTS = "25000 65535"


class Fleet:
    def __init__(self, running: Servers, workers: int) -> None:
        self.running, self.workers = running, workers
        self.swarms: list[Swarm] = []
        self.names = [f"s{index}" for index in range(max(1, workers // REPLICAS))]
        self.endpoints_path = f"/api/v1/services/{self.names[-1]}/endpoints"

    def wait(self, what: str, check: Callable[[], bool]) -> float:
        """Return the seconds until `check` holds."""
        began = time.monotonic()
        while not check():
            for swarm in self.swarms:
                swarm.check()
            assert time.monotonic() - began < 120 + self.workers / 70, f"not in time: {what}"
            time.sleep(0.2 + self.workers / 100_000)
        took = round(time.monotonic() - began, 1)
        print(f"{what}: {took} s", file=sys.stderr)
        return took

    def connections(self) -> list[float]:
        return [server.metric("zlayer_open_connections") for server in self.running.up]

    def has(self, workers: int) -> bool:
        seen = self.running.leader().status()["workers"]
        return seen["connected"] == seen["Ready"] == workers <= sum(self.connections())

    def ready(self) -> int:
        listed = self.running.leader().get("/api/v1/services", limit=len(self.names))
        return sum(service["ready"] for service in listed["items"])

    def endpoints(self, at: OneServer) -> int | None:
        """Count those of the last service; None while the server can't say."""
        answer = at.client.get(self.endpoints_path)
        return None if answer.status_code == 503 else len(answer.raise_for_status().json()["items"])

    def enrol(self, stack: contextlib.ExitStack) -> float:
        took = 0.0
        for before in range(0, self.workers, SWARM_MAX):
            count = min(SWARM_MAX, self.workers - before)
            token = self.running.token(uses=count).read_text().strip()
            swarm = Swarm(self.running, count, token, name=f"swarm-{before}", replicas=True)
            self.swarms.append(stack.enter_context(swarm))
            took += self.wait(f"{before + count} workers", lambda n=before + count: self.has(n))
        return round(took, 1)

    def declare(self) -> float:
        began, leader = time.monotonic(), self.running.leader()
        service = {"exec": ["true"], "replicas": REPLICAS, "ports": {"http": "auto"}}
        for name in self.names:
            answer = leader.client.put(f"/api/v1/services/{name}", json={"name": name, **service})
            assert answer.is_success, answer.text
        self.wait("replicas", lambda: self.ready() == REPLICAS * len(self.names))
        self.wait("endpoints", lambda: self.endpoints(leader) == REPLICAS)
        return round(time.monotonic() - began, 1)

    def hold(self, seconds: float) -> dict[str, Any]:
        processes = [psutil.Process(server.process.pid) for server in self.running.up]
        before = sum(sum(one.cpu_times()[:2]) for one in processes)
        psutil.cpu_percent()
        time.sleep(seconds)
        used = sum(sum(one.cpu_times()[:2]) for one in processes) - before
        return {
            "seconds": seconds,
            "servers_percent_of_a_core": round(100 * used / seconds, 1),
            "machine_percent_of_a_core": round(psutil.cpu_percent() * psutil.cpu_count(), 1),
            "server_rss_mib": sorted(one.memory_info().rss >> 20 for one in processes),
        }

    def kill(self, server: OneServer) -> dict[str, Any]:
        hit, revision = server.metric("zlayer_open_connections"), server.revision()
        endpoints, other = [], self.running.others(server)[-1]

        def is_whole() -> bool:
            try:
                endpoints.append(self.endpoints(other))
                return self.has(self.workers) and endpoints[-1] == REPLICAS
            except httpx.TimeoutException:
                endpoints.append(None)  # It fails the run, but after the report.
                return False

        # A proxy watches the service at another server.
        accept = {"Accept": "text/event-stream"}
        with other.client.stream("GET", self.endpoints_path, headers=accept):
            self.wait("watched", lambda: self.endpoints(other) == REPLICAS)
            server.kill()
            took = self.wait("all are back", is_whole)
        events = self.running.leader().events(revision)
        return {
            "sessions_hit": hit,
            "all_back_s": took,
            "events_of_workers": Counter(e["kind"] for e in events if e["node_id"] >= 1000),
            "endpoints_lost": REPLICAS - min(one for one in endpoints if one is not None),
            "reads_refused": endpoints.count(None),
        }


def run(root: Path, workers: int, count: int, hold: float, *, settle: float) -> dict[str, Any]:
    limits = {"connections_per_source_max": 20_000}  # All come from loopback.
    with (
        servers(root, count, worker_limits=limits, real_times=True) as running,
        contextlib.ExitStack() as stack,
    ):
        fleet = Fleet(running, workers)
        report = {"workers": workers, "servers": count, "services": len(fleet.names)}
        report |= {"enrolled_s": fleet.enrol(stack), "placed_s": fleet.declare()}
        report["held"] = fleet.hold(hold)
        print(report, file=sys.stderr)
        report["leader_killed"] = fleet.kill(leader := running.leader())
        print(report["leader_killed"], file=sys.stderr)
        running.restart(leader)
        if settle:
            share, end = 0.8 * workers / count, time.monotonic() + settle
            report["settled_s"] = fleet.wait(
                "settled", lambda: min(fleet.connections()) >= share or time.monotonic() > end
            )
            report["settled_connections"] = fleet.connections()
        followers = running.others(running.leader())
        report["follower_killed"] = fleet.kill(next(s for s in followers if s is not leader))
        print(report["follower_killed"], file=sys.stderr)
        report["expired"] = sum(swarm.end()["false_expiries"] for swarm in fleet.swarms)
    return report


def is_unnoticed(report: dict[str, Any]) -> bool:
    kills = report["leader_killed"], report["follower_killed"]
    signs = ("events_of_workers", "endpoints_lost", "reads_refused")
    noticed = any(one[sign] for one in kills for sign in signs)
    return not noticed and not report["expired"]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, default=100_000)
    parser.add_argument("--servers", type=int, default=7)
    parser.add_argument("--hold", type=float, default=600, help="seconds before the first kill")
    parser.add_argument("--settle", type=float, default=math.inf, help="most seconds between kills")
    parser.add_argument("--folder", type=Path, help="a new folder that keeps the data and the logs")
    args = parser.parse_args()
    if args.workers > SWARM_MAX:  # It needs root.
        if not os.environ.get("FLEET_HAS_NAMESPACE"):
            os.environ["FLEET_HAS_NAMESPACE"] = "1"
            os.execvp("unshare", ["unshare", "--net", *sys.orig_argv])
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        Path("/proc/sys/net/ipv4/ip_local_port_range").write_text(PORTS)
    with tempfile.TemporaryDirectory() as temporary:
        if args.folder:
            args.folder.mkdir()
        root = args.folder or Path(temporary)
        report = run(root, args.workers, args.servers, args.hold, settle=args.settle)
    print(json.dumps({"optimised": build.is_optimised(), **report}, indent=2))
    return 0 if is_unnoticed(report) else 1


if __name__ == "__main__":
    sys.exit(main())

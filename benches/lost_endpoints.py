"""Time from a replica's loss until the endpoints and DNS have it, as one JSON object.

Three servers run on loopback. A worker with one of two replicas is killed, and the time runs from
the leader's stamp on the event that it is Suspect. A stream of endpoints is read, and DNS is asked
every 2 ms, both at the leader and at a follower.
"""

import argparse
import json
import socket
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from threading import Semaphore

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from tests.cluster.support.dns import DnsServers  # noqa: E402
from tests.cluster.support.servers import OneServer  # noqa: E402
from tests.harness import Process, eventually  # noqa: E402 - after the path is set
from tests.ports import free_ports_for_replicas  # noqa: E402

SERVICE = {"replicas": 2, "exec": ["sleep", "3600"], "ports": {"http": "auto"}}
PATH = "/api/v1/services/web"
#: An SRV query for `_http._tcp.web.service.zlayer.internal`.
QUERY = b"\0\1\0\0\0\1\0\0\0\0\0\0\5_http\4_tcp\3web\7service\6zlayer\10internal\0\0\x21\0\1"
ASK_SECS = 0.002
#: Seconds that a node stays Ready before the next loss: that of a flapping node is delayed.
CALM_SECS = 2.0


def seen_by_stream(server: OneServer, ready: Semaphore) -> float:
    """Return the Unix time at which a stream goes from two endpoints to one."""
    headers, had_both = {"Accept": "text/event-stream"}, False
    with (
        server.new_client(60) as client,
        client.stream("GET", f"{PATH}/endpoints", headers=headers) as response,
    ):
        for line in filter(lambda line: line.startswith("data:"), response.iter_lines()):
            count = len(json.loads(line.removeprefix("data:"))["items"])
            if had_both and count == 1:
                return time.time()
            if count == 2:
                had_both = True
                ready.release()
    raise SystemExit("the stream of endpoints ended")


def seen_by_dns(port: int, ready: Semaphore) -> float:
    """Return the Unix time at which DNS goes from two records to one."""
    with socket.socket(type=socket.SOCK_DGRAM) as asker:
        asker.settimeout(60)
        asker.connect(("127.0.0.1", port))

        def wait(count: int) -> None:
            end = time.monotonic() + 60
            while asker.send(QUERY) and int.from_bytes(asker.recv(512)[6:8]) != count:
                if time.monotonic() > end:
                    raise SystemExit(f"DNS does not have {count} records")
                time.sleep(ASK_SECS)

        wait(2)
        ready.release()
        wait(1)
    return time.time()


def lose(running: DnsServers, worker: Process) -> dict[str, float]:
    """Kill a worker; return the milliseconds from the leader's knowledge until each view has it."""
    leader, ready = running.leader(), Semaphore(0)
    views: dict[str, Callable[[], float]] = {}
    for role, server in (("leader", leader), ("follower", running.follower())):
        views[f"endpoints_at_{role}"] = partial(seen_by_stream, server, ready)
        views[f"dns_at_{role}"] = partial(seen_by_dns, running.dns[server.node_id], ready)
    with ThreadPoolExecutor(len(views)) as pool:
        seen = {name: pool.submit(view) for name, view in views.items()}
        if not all(ready.acquire(timeout=60) for _ in views):
            raise SystemExit("a view does not have both endpoints")
        after = leader.revision()
        worker.kill()
        times = {name: future.result() for name, future in seen.items()}
    known_ms = next(one["at_ms"] for one in leader.events(after) if one["kind"] == "suspect")
    return {name: at * 1000 - known_ms for name, at in times.items()}


def measure(running: DnsServers, rounds: int) -> list[dict[str, float]]:
    """Start two workers and the service, then lose one worker again and again."""
    token, ports = running.token(uses=2), {name: free_ports_for_replicas() for name in "ab"}

    def start(name: str) -> Process:
        return running.start_worker(name, token, more=["--set", f"services.ports={ports[name]}"])

    def are_ready() -> bool:
        nodes = running.leader().get("/api/v1/cluster/nodes")["items"]
        return sum(node["state"] == "Ready" and bool(node["inventory"]) for node in nodes) == 2

    start("a")
    found = []
    for _ in range(rounds):
        worker = start("b")
        eventually(are_ready, within=60, what="both workers are Ready")
        running.leader().client.put(PATH, json=SERVICE).raise_for_status()
        time.sleep(CALM_SECS)
        found.append(lose(running, worker))
    return found


def main() -> None:
    """Print the median and the maximum of each view."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    rounds = parser.parse_args().rounds
    with tempfile.TemporaryDirectory() as root:
        running = DnsServers(Path(root), real_times=True, heartbeat_grace=300)
        try:
            running.form()
            found = measure(running, rounds)
        finally:
            running.close()
    figures = {
        f"{view}_ms_{name}": round(summary(one[view] for one in found), 1)
        for view in found[0]
        for name, summary in (("median", statistics.median), ("max", max))
    }
    print(json.dumps({"rounds": rounds, **figures}))


if __name__ == "__main__":
    main()

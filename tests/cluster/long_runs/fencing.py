"""Takes workers from their singletons in every way, and looks whether two of one ever act.

Each singleton has two workers that suit it. The one that runs it is paused, cut off or killed; the
other one takes over; and a resource that knows fences sees who acts. As long as the guard of a
replica runs, the replica is stopped by the deadline, and no act is ever refused: its successor acts
later. A guard that stands still can stop nothing, and there the resource's refusals are all that
is left.

By itself it makes the long run, and prints a JSON object:
`python -m tests.cluster.long_runs.fencing`.
"""

import argparse
import contextlib
import json
import os
import platform
import random
import signal
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import httpx
import psutil

from tests.cluster.support.fenced_resource import Owner, Resource
from tests.cluster.support.namespaces import Network, why_not
from tests.cluster.support.servers import Servers, servers
from tests.harness import ZLAYERD, Process, end_guards, eventually, guards
from tests.patience import PATIENCE
from zlayer_native.errors import CoreError

#: The host of the server; the workers' follow.
SERVER = 1
#: Seconds of a worker's lease after its last contact, at most.
TTL, GRACE = 2, 1
#: Seconds from the end of the lease until the worker stops a replica, and until the cluster moves
#: it. What lies between is for a guard that has to wait for a processor.
STOP_AFTER, LOST_AFTER = 0.5, 3.0
#: Seconds without an act after which a replica is taken for stopped.
SILENCE = 1.0
#: Longest that a guard alone stands still, seconds: longer than a lease.
PAUSE_MAX = 6.0


def boot() -> float:
    """Seconds of the clock that the replicas tell."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Fleet:
    """A server, and two workers for each singleton, all on hosts of their own."""

    def __init__(self, running: Servers, network: Network, resource: Resource, pairs: int) -> None:
        self.running = running
        self.network = network
        self.resource = resource
        self.hosts = {f"{pair}{side}": 0 for pair in range(pairs) for side in "ab"}
        self.hosts = {name: SERVER + 1 + at for at, name in enumerate(self.hosts)}
        self.workers: dict[str, Process] = {}
        self.names: dict[int, str] = {}

    def begin(self) -> None:
        """Starts the workers and their singletons."""
        token = self.running.token(uses=len(self.hosts))
        for name in self.hosts:
            self.start(name, token)
        for name in self.hosts:
            self.wait_ready(name)
            node_id = self.node(name)["id"]
            self.names[node_id] = name
            self.put(f"cluster/nodes/{node_id}/labels", {"set": {"pair": name[0]}})
        for pair in {name[0] for name in self.hosts}:
            declared = {
                "name": f"lone-{pair}",
                "singleton": True,
                "exec": self.resource.exec,
                "select": f"pair={pair}",
                "disconnect": {
                    "lost_after": f"{LOST_AFTER * 1000:.0f}ms",
                    "stop_on_worker_after": f"{STOP_AFTER * 1000:.0f}ms",
                },
                "restart": {"delay": "100ms"},
                "update": {"healthy_for": 0},
            }
            self.put(f"services/lone-{pair}", declared)

    def start(self, name: str, token: Path | None = None) -> None:
        """Starts a worker; one that was there before goes on as the same node."""
        program = self.network.program(self.hosts[name], ZLAYERD)
        self.workers[name] = self.running.start_worker(name, token, program=program)

    def put(self, path: str, body: dict[str, Any]) -> None:
        answer = self.running.all[0].client.put(f"/api/v1/{path}", json=body)
        assert answer.is_success, answer.text

    def node(self, name: str) -> dict[str, Any]:
        page = self.running.all[0].get("/api/v1/cluster/nodes", limit=1000)
        return next((node for node in page["items"] if node["name"] == name), {})

    def wait_ready(self, name: str) -> None:
        def is_ready() -> bool:
            with contextlib.suppress(httpx.HTTPError):
                return bool(self.node(name).get("state") == "Ready")
            return False

        eventually(is_ready, within=PATIENCE, what=f"worker {name} is ready")

    def guard(self, name: str) -> psutil.Process:
        (guard,) = guards(self.running.root / name)
        return guard


class Runs:
    """Runs of all singletons at the same time, each of them one fault after another."""

    def __init__(self, fleet: Fleet, seed: int) -> None:
        self._fleet = fleet
        self._random = random.Random(seed)
        self._lock = threading.Lock()
        self._faults: list[str] = []
        #: Runs by fault.
        self.runs: Counter[str] = Counter()
        #: Of these, the ones after which another replica acted.
        self.moved: Counter[str] = Counter()
        #: Refused acts by fault.
        self.refused: Counter[str] = Counter()
        #: Seconds from the latest end of a lease that was lost to the last act, without the time
        #: that the service has: above `STOP_AFTER` it was late.
        self.stopped_after: list[float] = []
        #: Seconds from the last act of a replica to the first one of its successor.
        self.gaps: list[float] = []

    def run(self, count: int) -> None:
        """Makes so many runs; fails at the first in which two act or one is not stopped."""
        deck = list(FAULTS) * (count // len(FAULTS) + 1)
        self._faults = deck[:count]
        self._random.shuffle(self._faults)
        services = sorted({name[0] for name in self._fleet.hosts})
        with ThreadPoolExecutor(len(services)) as threads:
            for done in [threads.submit(self._run_all, f"lone-{pair}") for pair in services]:
                done.result()

    def _run_all(self, service: str) -> None:
        while True:
            with self._lock:
                if not self._faults:
                    return
                fault = self._faults.pop()
                secs = self._random.uniform(0, PAUSE_MAX)
            try:
                self._run(service, fault, secs)
            except BaseException:
                self._faults = []
                raise

    def _run(self, service: str, fault: str, secs: float) -> None:
        resource = self._fleet.resource
        began = boot()
        owner = self.acting(service, began, "a replica acts before the fault")
        refused = resource.refused[service]
        FAULTS[fault](self, service, owner, secs)
        new = self.acting(service, boot(), "a replica acts after the fault")
        self._fleet.wait_ready(self._fleet.names[owner.node_id])
        refused = resource.refused[service] - refused
        assert not refused or fault in WITHOUT_GUARD, f"{service}, {fault}: two act, {refused}"
        with self._lock:
            self.runs[fault] += 1
            self.refused[fault] += refused
            if new.fence != owner.fence:
                self.moved[fault] += 1
                if fault not in WITHOUT_GUARD:
                    self.gaps.append(new.first - resource.seen(service, owner.fence).last)

    def acting(self, service: str, since: float, what: str, above: int = 0) -> Owner:
        """Waits for an act after a time, of a replica with a higher fence."""

        def look() -> Owner | None:
            owner = self._fleet.resource.owner(service)
            return owner if owner and owner.last > since and owner.fence > above else None

        found = eventually(look, within=PATIENCE, what=f"{service}: {what}")
        assert found is not None
        return found

    # --- faults -------------------------------------------------------------------------------

    def _lose(self, service: str, owner: Owner, lost: float) -> None:
        """Waits for the successor; the lease was lost with the last contact before `lost`."""
        self.acting(service, lost, "a successor acts", above=owner.fence)
        last = self._fleet.resource.seen(service, owner.fence).last
        stopped_after = last - (lost + TTL + GRACE)
        assert stopped_after < LOST_AFTER, f"{service}: not stopped by the deadline"
        with self._lock:
            self.stopped_after.append(stopped_after)

    def pause_daemon(self, service: str, owner: Owner, _: float) -> None:
        """The worker's daemon stands still, its guard does not."""
        worker = self._fleet.workers[self._fleet.names[owner.node_id]]
        worker.signal(signal.SIGSTOP)
        self._lose(service, owner, boot())
        worker.signal(signal.SIGCONT)

    def cut_off(self, service: str, owner: Owner, _: float) -> None:
        """The worker and the server lose all that they send each other."""
        self._cut(service, owner, hears=False, is_heard=False)

    def deafen(self, service: str, owner: Owner, _: float) -> None:
        """The server hears the worker, and its answers get lost."""
        self._cut(service, owner, hears=False, is_heard=True)

    def mute(self, service: str, owner: Owner, _: float) -> None:
        """The worker's reports get lost."""
        self._cut(service, owner, hears=True, is_heard=False)

    def _cut(self, service: str, owner: Owner, *, hears: bool, is_heard: bool) -> None:
        network, host = self._fleet.network, self._fleet.hosts[self._fleet.names[owner.node_id]]
        if not hears:
            network.cut(SERVER, host)
        if not is_heard:
            network.cut(host, SERVER)
        self._lose(service, owner, boot())
        network.join([host], [SERVER])

    def restart(self, service: str, owner: Owner, _: float) -> None:
        """The daemon dies, and the next one finds the replica."""
        name = self._fleet.names[owner.node_id]
        before = self._fleet.node(name)["incarnation"]
        self._fleet.workers[name].kill()
        self._fleet.start(name)
        eventually(
            lambda: self._fleet.node(name)["incarnation"] != before,
            within=PATIENCE,
            what=f"worker {name} is back",
        )

    def pause_guard(self, service: str, owner: Owner, secs: float) -> None:
        """The guard stands still for a while, the daemon renews its lease."""
        guard = self._fleet.guard(self._fleet.names[owner.node_id])
        guard.suspend()
        time.sleep(secs)  # How long it lasts is what is tested.
        guard.resume()

    def pause_both(self, service: str, owner: Owner, _: float) -> None:
        """Nobody is left who could stop the replica: the resource refuses it."""
        self._hold(service, owner, with_replica=False)

    def pause_all(self, service: str, owner: Owner, _: float) -> None:
        """The whole machine stands still; its replica wakes up first, and is refused."""
        self._hold(service, owner, with_replica=True)

    def _hold(self, service: str, owner: Owner, *, with_replica: bool) -> None:
        owner, guard = self._hold_guard(service, owner)
        name = self._fleet.names[owner.node_id]
        worker = self._fleet.workers[name]
        replicas = guard.children(recursive=True) if with_replica else []
        before = self._fleet.resource.refused[service]
        for process in replicas:
            process.suspend()
        worker.signal(signal.SIGSTOP)
        self.acting(service, boot(), "a successor acts", above=owner.fence)
        for process in replicas:
            process.resume()
        eventually(
            lambda: self._fleet.resource.refused[service] > before,
            within=PATIENCE,
            what=f"{service}: the old replica is refused",
        )
        guard.resume()
        worker.signal(signal.SIGCONT)
        self._fleet.wait_ready(name)
        # Its next acts, if there are any, are after the guard went on.
        old = self._fleet.resource.seen(service, owner.fence)
        eventually(
            lambda: boot() - old.last > SILENCE,
            within=PATIENCE,
            what=f"{service}: the old replica ends",
        )

    def _hold_guard(self, service: str, owner: Owner) -> tuple[Owner, psutil.Process]:
        """Makes a guard stand still whose replica acts on; the guard may be about to stop it."""
        while True:
            guard = self._fleet.guard(self._fleet.names[owner.node_id])
            guard.suspend()
            held = boot()
            while boot() < held + SILENCE:
                if self._fleet.resource.seen(service, owner.fence).last > held:
                    return owner, guard
                time.sleep(0.02)
            guard.resume()
            owner = self.acting(service, boot(), "a replica acts whose guard can be held")


#: The faults by name.
FAULTS = {
    "daemon paused": Runs.pause_daemon,
    "worker cut off": Runs.cut_off,
    "answers lost": Runs.deafen,
    "reports lost": Runs.mute,
    "daemon killed and started": Runs.restart,
    "guard paused": Runs.pause_guard,
    "daemon and guard paused": Runs.pause_both,
    "machine paused": Runs.pause_all,
}
#: Those in which nobody can stop a replica for a while.
WITHOUT_GUARD = ("guard paused", "daemon and guard paused", "machine paused")


@contextlib.contextmanager
def fleet(root: Path, pairs: int) -> Iterator[Fleet]:
    """A cluster with so many singletons, each with two workers."""
    times = {"heartbeat_min_ttl": TTL, "heartbeat_grace": GRACE}
    with Resource() as resource, Network(SERVER + 2 * pairs) as network:
        try:
            with servers(root, 1, network, **times) as running:
                made = Fleet(running, network, resource, pairs)
                made.begin()
                yield made
        finally:
            end_guards(root)


def main() -> int:
    """Prints what came of the runs; 1 where two acted or one was late, 2 where none can be made."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("--runs", type=int, default=200)
    parser.add_argument("--pairs", type=int, default=6, help="singletons, at most 9")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    reason = why_not()
    if reason is not None:
        print(f"not run: {reason}", file=sys.stderr)
        return 2
    failure: str | None = None
    with tempfile.TemporaryDirectory() as root, fleet(Path(root), arguments.pairs) as made:
        runs = Runs(made, arguments.seed)
        began = time.monotonic()
        try:
            runs.run(arguments.runs)
        except (AssertionError, CoreError) as error:
            failure = str(error)
        seconds = round(time.monotonic() - began, 1)
    report = {
        "kernel": platform.release(),
        "machine": f"{platform.machine()}, {os.cpu_count()} CPUs",
        "seed": arguments.seed,
        "runs": dict(runs.runs),
        "another_replica_took_over": dict(runs.moved),
        "refused_acts": dict(runs.refused),
        "failure": failure,
        "stop_on_worker_after": STOP_AFTER,
        "last_act_after_the_latest_end_of_the_lease": round(max(runs.stopped_after, default=0), 2),
        "shortest_gap_between_two_owners": round(min(runs.gaps, default=0), 2),
        "seconds": seconds,
    }
    print(json.dumps(report, indent=2))
    return int(failure is not None)


if __name__ == "__main__":
    sys.exit(main())

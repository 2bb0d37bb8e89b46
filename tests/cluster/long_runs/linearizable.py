"""Looks whether values and locks stay linearizable while servers are killed, paused and cut off.

Clients read, write and delete a few keys and contend for a lock, each with another order of the
servers. What they saw of each key must be what a register shows whose calls are made one by one;
and what the lock protects has one user at a time. Holders that are paused beyond their TTL also
increment a counter under a lock, which snapshots and a mirror read.

By itself it makes the long run, and prints a JSON object:
`python -m tests.cluster.long_runs.linearizable`.
"""

import argparse
import contextlib
import dataclasses
import json
import os
import platform
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.cluster.support.coordination_load import Load
from tests.cluster.support.linearizability import (
    OPEN,
    Call,
    by_key,
    is_linearizable,
    smallest_failure,
)
from tests.cluster.support.namespaces import Network, why_not
from tests.cluster.support.server_faults import Faults
from tests.cluster.support.servers import servers
from tests.harness import eventually
from tests.patience import LONG_PATIENCE, PATIENCE

SERVERS = 3
#: The host of the clients; the servers' come before.
CLIENTS = SERVERS + 1


def run(
    root: Path, seconds: float, seed: int, clients: int, *, has_plants: bool = False
) -> tuple[Load, Faults]:
    """Lets clients work under faults for so long. Servers are cut off only where hosts can be."""
    with contextlib.ExitStack() as stack:
        network = None if why_not() else stack.enter_context(Network(CLIENTS))
        running = stack.enter_context(servers(root, SERVERS, network, real_times=True))
        grants = ["--role", "client", "--allow", "kv:rw:", "--allow", "lock:"]
        token = running.token(*grants, uses=clients)
        addresses = [each.workers for each in running.all]
        load = Load(addresses, token, root, clients, seed, has_plants=has_plants)
        faults = Faults(running, seed, network, CLIENTS)

        def use() -> None:
            with network.inside(CLIENTS) if network else contextlib.nullcontext():
                load.run()

        with ThreadPoolExecutor(1) as thread:
            used = thread.submit(use)
            try:
                eventually(lambda: used.done() or load.calls, within=PATIENCE, what="a call")
                faults.run(seconds)
                faults.kill_leader()
                eventually(
                    lambda: used.done() or _has_met_every_case(load, has_plants),
                    within=LONG_PATIENCE,
                    what="a paused holder was refused, and every planted bug was caught",
                )
            finally:
                load.stop()
            used.result()
    return load, faults


def caught_plants(load: Load) -> dict[str, list[str]]:
    """Returns what the checks say of each program with a planted bug."""
    return {
        "if_held": load.unfenced_counter.lost_updates(),
        "snapshot": load.counter.wrong_views(load.planted_readers.snapshots),
        "mirror": load.counter.wrong_views(load.planted_readers.mirrored),
    }


def _has_met_every_case(load: Load, has_plants: bool) -> bool:
    is_refused = bool(load.counter.of_kind("refused"))
    return is_refused and (not has_plants or all(caught_plants(load).values()))


def failure(calls: list[Call]) -> list[dict[str, Any]] | None:
    """The smallest history of a key that is not linearizable; None if all are."""
    failures = [smallest_failure(own) for own in by_key(calls).values() if not is_linearizable(own)]
    if not failures:
        return None
    start = min(call.began for call in calls)

    def shown(call: Call) -> dict[str, Any]:
        fields = dataclasses.asdict(call)
        fields |= {"began": round(call.began - start, 4), "ended": round(call.ended - start, 4)}
        return {name: value for name, value in fields.items() if value not in (None, OPEN)}

    return [shown(call) for call in min(failures, key=len)]


def main() -> int:
    """Prints what came of the run; 1 where something was not linearizable."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("--seconds", type=float, default=300)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--clients", type=int, default=6)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as root:
        load, faults = run(Path(root), arguments.seconds, arguments.seed, arguments.clients)
    began = time.monotonic()
    found, violations = failure(load.all_calls()), load.counter_violations()
    report = {
        "kernel": platform.release(),
        "machine": f"{platform.machine()}, {os.cpu_count()} CPUs",
        "seed": arguments.seed,
        "clients": arguments.clients,
        "calls": Counter(call.kind for call in load.calls),
        "unknown_outcomes": sum(call.ended == OPEN for call in load.calls),
        "not_done": load.failed,
        "faults": faults.done,
        "of_leaders": faults.of_leaders,
        "cuts": why_not() or "made",
        "keys": len(by_key(load.calls)),
        "linearizable": found is None,
        "smallest_failure": found,
        "lock": {
            "holders": len(load.resource.holders),
            "acts": load.resource.acts,
            "refused": load.resource.refused,
            "violations": load.resource.violations,
        },
        "counter": {
            **Counter(event["kind"] for event in load.counter.events),
            "snapshots": len(load.readers.snapshots),
            "mirrored": len(load.readers.mirrored),
            "violations": violations,
        },
        "seconds_of_the_check": round(time.monotonic() - began, 1),
    }
    print(json.dumps(report, indent=2))
    return int(found is not None or bool(load.resource.violations or violations))


if __name__ == "__main__":
    sys.exit(main())

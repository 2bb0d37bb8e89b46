"""Takes the leader of a static cluster away, again and again, and times the next one.

Each node is a real process on a host of its own. The leader is killed, or paused for longer than
the threshold, or its host is cut off without a word. Timed is how long it takes until all other
nodes name the same next leader. What must not happen is counted: a healthy node that another one
calls unreachable.

By itself it makes the long run, and prints a JSON object:
`python -m tests.cluster.long_runs.static_rounds`.
"""

import argparse
import json
import os
import platform
import random
import signal
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.cluster.support.namespaces import Network, why_not
from tests.cluster.support.servers import OneServer
from tests.cluster.support.static_nodes import StaticNodes
from tests.results import quantile

#: What happens to a leader.
FAULTS = ("kill", "pause", "cut")


@dataclass(frozen=True)
class Round:
    """What came of one fault. Times are in seconds."""

    fault: str
    #: From the fault until all other nodes name the same next leader.
    failover: float
    #: From the end of the fault until all nodes follow the old leader again, and find all healthy.
    #: After a kill, that includes the start of its process.
    back: float
    #: What was said of healthy nodes: who called which one unreachable.
    wrong: tuple[str, ...]


class Rounds:
    """One static cluster, from fault to fault."""

    def __init__(self, nodes: StaticNodes, network: Network, seed: int) -> None:
        self._nodes = nodes
        self._network = network
        self._random = random.Random(seed)

    def run(self, fault: str) -> Round:
        """Takes the leader away, waits for the next one, and ends the fault."""
        nodes = self._nodes
        old = nodes.leader()
        others = nodes.others(old)
        seen = {node.node_id: node.revision() for node in nodes.all}
        # When the fault falls, between two probes, is what is tested.
        time.sleep(self._random.random() * nodes.interval)
        began = time.monotonic()
        self._begin(fault, old)
        new = nodes.leader(among=others)
        failover = time.monotonic() - began
        assert new is others[0], f"{new.node_id} leads, and {others[0].node_id} is alive"
        if fault == "pause":
            # So long that nobody has answered the old leader within the threshold, either.
            time.sleep(max(0.0, nodes.threshold + nodes.interval - failover))
        ended = time.monotonic()
        self._end(fault, old)
        assert nodes.leader() is old
        nodes.wait_ready()
        back = time.monotonic() - ended
        # A host that is cut off rightly finds nobody, and a new process knows of no one yet.
        judges = nodes.all if fault == "pause" else others
        wrong = [said for judge in judges for said in _wrong(judge, seen[judge.node_id], old)]
        return Round(fault, failover, back, tuple(wrong))

    def _begin(self, fault: str, leader: OneServer) -> None:
        if fault == "kill":
            leader.kill()
        elif fault == "pause":
            leader.signal(signal.SIGSTOP)
        else:
            others = [other.node_id for other in self._nodes.others(leader)]
            self._network.split([leader.node_id], others)

    def _end(self, fault: str, leader: OneServer) -> None:
        if fault == "kill":
            self._nodes.restart(leader)
        elif fault == "pause":
            leader.signal(signal.SIGCONT)
        else:
            self._network.heal()


def _wrong(judge: OneServer, after: int, failed: OneServer) -> list[str]:
    """What a node said since a revision of those that had not failed."""
    return [
        f"{judge.node_id} called {event['node_id']} unreachable"
        for event in judge.events(after)
        if event["kind"] == "unreachable" and event["node_id"] != failed.node_id
    ]


def faults(kinds: Sequence[str], rounds: int, seed: int) -> list[str]:
    """As many faults, of each kind as often as of the others, in a random order."""
    wanted = [kinds[number % len(kinds)] for number in range(rounds)]
    random.Random(seed).shuffle(wanted)
    return wanted


def _summary(rounds: Sequence[Round], bar: float) -> dict[str, Any]:
    times = [each.failover for each in rounds]
    return {
        "rounds": len(rounds),
        "p50_s": round(quantile(times, 0.5), 2),
        "max_s": round(max(times), 2),
        "beyond_bar": sum(each > bar for each in times),
        "back_max_s": round(max(each.back for each in rounds), 2),
    }


def _report(arguments: argparse.Namespace) -> dict[str, Any]:
    kinds = arguments.fault or FAULTS
    interval, threshold = arguments.interval, arguments.threshold
    bar = threshold + 2 * interval
    began = time.monotonic()
    rounds: list[Round] = []
    with tempfile.TemporaryDirectory() as root, Network(arguments.nodes) as network:
        nodes = StaticNodes(
            Path(root), arguments.nodes, network, interval=interval, threshold=threshold
        )
        try:
            nodes.form()
            nodes.wait_ready()
            running = Rounds(nodes, network, arguments.seed)
            for fault in faults(kinds, arguments.rounds, arguments.seed):
                rounds.append(running.run(fault))
                print(len(rounds), rounds[-1], file=sys.stderr, flush=True)
        finally:
            nodes.close()
    by_fault = {kind: [each for each in rounds if each.fault == kind] for kind in kinds}
    return {
        "nodes": arguments.nodes,
        "heartbeat_interval_s": interval,
        "failure_threshold_s": threshold,
        "bar_s": bar,
        "seed": arguments.seed,
        "all": _summary(rounds, bar),
        **{kind: _summary(some, bar) for kind, some in by_fault.items() if some},
        "healthy_called_unreachable": [said for each in rounds for said in each.wrong],
        "kernel": platform.release(),
        "machine": f"{platform.machine()}, {os.cpu_count()} CPUs",
        "load_average": [round(load, 1) for load in os.getloadavg()],
        "seconds": round(time.monotonic() - began),
    }


def main() -> int:
    """Prints the times of the rounds; 1 where one is beyond the bar, 2 where none can be made."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=50)
    parser.add_argument("--fault", choices=FAULTS, action="append", help="all kinds unless given")
    parser.add_argument("--interval", type=int, default=1, help="heartbeat_interval, seconds")
    parser.add_argument("--threshold", type=int, default=3, help="failure_threshold, seconds")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    reason = why_not()
    if reason is not None:
        print(f"not run: {reason}", file=sys.stderr)
        return 2
    report = _report(arguments)
    print(json.dumps(report, indent=2))
    return int(report["all"]["beyond_bar"] > 0 or bool(report["healthy_called_unreachable"]))


if __name__ == "__main__":
    sys.exit(main())

"""Kills the leader the moment it has acknowledged a change of a service or a node, over and over.

Each change is one that the cluster still has to carry out when its leader dies: replicas to start,
to move or to replace. After each one everything that was ever acknowledged must be so, and every
replica where it belongs.

By itself it makes the long run, and prints a JSON object:
`python -m tests.cluster.long_runs.acknowledged`.
"""

import argparse
import contextlib
import json
import os
import platform
import random
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import httpx

from tests.cluster.support.ledger import LINEARIZABLE
from tests.cluster.support.servers import OneServer, Servers, servers
from tests.harness import end_guards, eventually
from tests.patience import PATIENCE
from tests.results import quantile
from zlayer_native.errors import CoreError

WORKERS = ("a", "b", "c", "d")
#: Most replicas that are wanted.
MOST = 8
VERBS = ("scale", "drain", "apply", "cordon", "label")
SERVICE = "/api/v1/services/web"
NODES = "/api/v1/cluster/nodes"


class Changes:
    """Changes of one service and its nodes, each followed by the death of the leader."""

    def __init__(self, running: Servers, seed: int) -> None:
        self._running = running
        self._random = random.Random(seed)
        self._verbs: list[str] = []
        #: What was acknowledged.
        self._wanted = 3
        self._round = 0
        #: Round of the last version.
        self._applied = 0
        self._draining: str | None = None
        self._cordoned: str | None = None
        self._labels = dict.fromkeys(WORKERS, "0")
        #: Replicas on the cordoned node when it was cordoned.
        self._there: set[int] = set()
        self._ids: dict[str, int] = {}
        self.rounds: Counter[str] = Counter()
        #: Changes that got no answer, and were asked for again.
        self.unanswered = 0
        #: Seconds from each acknowledgement until all was as wanted.
        self.seconds: list[float] = []

    def begin(self) -> None:
        """Starts the workers and the service."""
        token = self._running.token(uses=len(WORKERS))
        for name in WORKERS:
            self._running.start_worker(name, token)
        self._until(
            lambda: [
                name for name in WORKERS if self._nodes().get(name, {}).get("state") != "Ready"
            ]
        )
        self._ids = {name: node["id"] for name, node in self._nodes().items()}
        self._ask("PUT", SERVICE, self._declared())
        self._wait()

    def run(self, rounds: int) -> None:
        """Makes so many changes, all verbs in turns; fails at the first that is not carried out."""
        for _ in range(rounds):
            if not self._verbs:
                self._verbs = self._random.sample(VERBS, len(VERBS))
            verb = self._verbs.pop()
            self._round += 1
            leader = self._running.leader()
            getattr(self, f"_{verb}")()
            leader.kill()
            acknowledged = time.monotonic()
            self._running.start(leader)
            self._wait()
            self.seconds.append(time.monotonic() - acknowledged)
            leader.wait_answering(PATIENCE)
            self.rounds[verb] += 1

    # --- changes ------------------------------------------------------------------------------

    def _scale(self) -> None:
        others = [count for count in range(MOST + 1) if count != self._wanted]
        self._wanted = self._random.choice(others)
        self._ask("POST", f"{SERVICE}/scale", {"replicas": self._wanted})

    def _apply(self) -> None:
        """Declare a new version: every replica is replaced."""
        self._applied = self._round
        self._ask("PUT", SERVICE, self._declared())

    def _drain(self) -> None:
        """Drain one node, or end that."""
        node = self._draining or self._random.choice(WORKERS)
        self._draining = node if self._draining is None else None
        why = {} if self._draining is None else {"reason": str(self._round)}
        body = {"draining": self._draining is not None, **why}
        self._ask("PUT", f"{NODES}/{self._ids[node]}/drain", body)

    def _cordon(self) -> None:
        """Cordon one node, or end that."""
        node = self._cordoned or self._random.choice(WORKERS)
        self._cordoned = node if self._cordoned is None else None
        self._there = {one["fence"] for one in self._service()["replicas"]}
        body = {"cordoned": self._cordoned is not None}
        self._ask("PUT", f"{NODES}/{self._ids[node]}/cordon", body)

    def _label(self) -> None:
        node = self._random.choice(WORKERS)
        self._labels[node] = str(self._round)
        self._ask("PUT", f"{NODES}/{self._ids[node]}/labels", {"set": {"round": str(self._round)}})

    def _declared(self) -> dict[str, Any]:
        return {
            "name": "web",
            "replicas": self._wanted,
            "exec": ["/bin/sleep", "100000"],
            "env": {"ROUND": str(self._applied)},
            "update": {"parallel": MOST, "healthy_for": 0, "healthy_within": "1m"},
        }

    def _ask(self, method: str, path: str, body: dict[str, Any]) -> None:
        """Asks any server until it acknowledges the change: each can be made twice."""

        def acknowledged() -> bool:
            with contextlib.suppress(httpx.TransportError):
                answer = self._any().client.request(method, path, json=body)
                assert answer.is_success or answer.status_code == 503, answer.text
                if answer.is_success:
                    return True
            self.unanswered += 1
            return False

        eventually(acknowledged, within=PATIENCE, what=f"{method} {path} is acknowledged")

    def _any(self) -> OneServer:
        return self._random.choice(self._running.up)

    # --- looking ------------------------------------------------------------------------------

    def _nodes(self) -> dict[str, dict[str, Any]]:
        page = self._any().get(NODES, consistency=LINEARIZABLE)
        return {node["name"]: node for node in page["items"] if node["name"] in WORKERS}

    def _service(self) -> dict[str, Any]:
        return dict(self._any().get(SERVICE))

    def _wait(self) -> None:
        """Waits until all that was acknowledged is so."""
        self._until(self._missing)

    def _until(self, look: Callable[[], list[str]]) -> None:
        """Waits until a look finds nothing missing; servers may be away meanwhile."""
        missing: list[str] = []

        def is_so() -> bool:
            try:
                missing[:] = look()
            except httpx.HTTPError as error:
                missing[:] = [repr(error)]
            return not missing

        try:
            eventually(is_so, within=PATIENCE, what="all that was acknowledged")
        except AssertionError as error:
            raise AssertionError(f"round {self._round}, missing: {missing}") from error

    def _missing(self) -> list[str]:
        """Says what is not as it was acknowledged."""
        service, nodes = self._service(), self._nodes()
        replicas = service["replicas"]
        held = {one["fence"] for one in replicas if one["node_name"] == self._cordoned}
        facts = {
            f"{self._wanted} wanted": service["wanted"] == self._wanted,
            "the version": service["spec"]["env"] == {"ROUND": str(self._applied)},
            f"{self._wanted} replicas": len(replicas) == self._wanted,
            "all healthy": all(one["state"] == "healthy" for one in replicas),
            "all of one version": {one["version"] for one in replicas} <= {service["version"]},
            "none on the draining node": self._draining not in {r["node_name"] for r in replicas},
            "none new on the cordoned node": held <= self._there,
            "the draining node": [n for n in nodes if nodes[n]["draining"]] == one(self._draining),
            "the cordoned node": [n for n in nodes if nodes[n]["cordoned"]] == one(self._cordoned),
            "the labels": {n: nodes[n]["labels"].get("round", "0") for n in nodes} == self._labels,
        }
        return [what for what, is_so in facts.items() if not is_so]


def one(name: str | None) -> list[str]:
    """The names of no node, or of this one."""
    return [] if name is None else [name]


@contextlib.contextmanager
def changes(root: Path, seed: int) -> Iterator[Changes]:
    """Three servers, their workers and a service that is as it is wanted."""
    try:
        with servers(root) as running:
            made = Changes(running, seed)
            made.begin()
            yield made
    finally:
        end_guards(root)


def main() -> int:
    """Prints what came of the changes; 1 where one was lost."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("--rounds", type=int, default=50)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    lost: str | None = None
    with tempfile.TemporaryDirectory() as root, changes(Path(root), arguments.seed) as made:
        try:
            made.run(arguments.rounds)
        except (AssertionError, CoreError) as error:
            lost = str(error)
    report = {
        "kernel": platform.release(),
        "machine": f"{platform.machine()}, {os.cpu_count()} CPUs",
        "seed": arguments.seed,
        "rounds": dict(made.rounds),
        "lost": lost,
        "asked_again": made.unanswered,
        "seconds_until_carried_out": {
            name: round(quantile(made.seconds, share), 2)
            for name, share in (("p50", 0.5), ("p90", 0.9), ("max", 1.0))
            if made.seconds
        },
    }
    print(json.dumps(report, indent=2))
    return int(lost is not None)


if __name__ == "__main__":
    sys.exit(main())

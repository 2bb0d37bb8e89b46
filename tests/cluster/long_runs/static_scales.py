"""Kills the leader of a static cluster while services are scaled, and looks for what it answered.

What was acknowledged, and another node had by then, must be there on the nodes that are left. What
they acknowledge afterwards must still be there when the old leader is back and leads again.

By itself it makes the long run, and prints a JSON object:
`python -m tests.cluster.long_runs.static_scales`.
"""

import argparse
import json
import os
import platform
import random
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import httpx

from tests.cluster.support.servers import OneServer
from tests.cluster.support.static_nodes import StaticNodes
from tests.harness import eventually
from tests.patience import PATIENCE

#: Each has one writer, so that it is known which of its changes is the last one.
SERVICES = 4
#: Answers, of all writers, that the kill waits for at most.
_ANSWERS_MAX = 24
#: Seconds after the last of these until the kill, at most. Chosen: a change takes as long.
_MOMENT_MAX = 0.05
#: Replicas at most; then the numbers begin again. Nothing runs them.
_REPLICAS = 40
#: Errors that say that nothing was changed.
_NOT_DONE = {"no_leader", "not_leader", "overloaded", "service_busy"}


class LostChangeError(Exception):
    """An acknowledged change is not there."""


class Scaled:
    """One service, and what its writer knows of it."""

    def __init__(self, name: str) -> None:
        self.path = f"/api/v1/services/{name}"
        self.acknowledged = 0
        #: Its number of replicas, as the last answer said, and the nodes that lacked it then.
        self._replicas = 1
        self._lacking: set[int] = set()
        #: What was asked for since, without an answer that says what came of it.
        self._unknown: set[int] = set()

    def declare(self, node: OneServer) -> None:
        """Makes the service: one that no program runs."""
        body = {"attached": True, "replicas": self._replicas}
        node.client.put(self.path, json=body).raise_for_status()

    def scale(self, client: httpx.Client) -> bool:
        """Asks for another number of replicas. Returns whether that was acknowledged."""
        wanted = max(self._replicas, *self._unknown, 0) % _REPLICAS + 1
        self._unknown.add(wanted)
        try:
            answer = client.post(f"{self.path}/scale", json={"replicas": wanted})
        except httpx.TransportError:
            return False
        if answer.is_success:
            self.acknowledged += 1
            self._replicas, self._lacking = wanted, set(answer.json().get("partial", ()))
            self._unknown.clear()
            return True
        code = answer.json()["code"]
        assert answer.status_code in (409, 503), answer.text
        if code in _NOT_DONE:
            self._unknown.discard(wanted)
        return False

    def check(self, node: OneServer, alive: set[int]) -> None:
        """Checks what a node says; `alive` has the ids of those that are left.

        Raises:
            LostChangeError: One of them had the last acknowledged change, and it is not there.
        """
        found = node.get(self.path)["wanted"]
        if not alive <= self._lacking and found not in {self._replicas, *self._unknown}:
            raise LostChangeError(
                f"{self.path} has {found} replicas on node {node.node_id}, not {self._replicas};"
                f" {sorted(self._lacking)} lacked that, and of {sorted(self._unknown)} is not known"
                " what came"
            )

    def settle(self, node: OneServer) -> None:
        """Takes what is there now for the last change: all nodes have it."""
        self._replicas = node.get(self.path)["wanted"]
        self._lacking.clear()
        self._unknown.clear()


class Kills:
    """One static cluster whose leader is killed, again and again."""

    def __init__(self, nodes: StaticNodes, seed: int) -> None:
        self._nodes = nodes
        self._random = random.Random(seed)
        self.kills = 0
        self.services = [Scaled(f"web-{number}") for number in range(SERVICES)]
        for service in self.services:
            service.declare(nodes[1])

    def run(self) -> None:
        """Kills the leader under the writers, looks at the others, and brings it back.

        Raises:
            LostChangeError: Something that was acknowledged is not there.
        """
        old = self._nodes.leader()
        others = self._nodes.others(old)
        alive = {node.node_id for node in others}
        self._write_and_kill(old)
        new = self._nodes.leader(among=others)
        for service in self.services:
            for node in others:
                service.check(node, alive)
        # Some are changed without it: it comes back with an older picture of these.
        for service in self._random.sample(self.services, SERVICES // 2):
            eventually(
                lambda service=service: service.scale(new.client),
                within=PATIENCE,
                what="the next leader takes a change",
            )
        self._nodes.restart(old)
        assert self._nodes.leader() is old
        self._nodes.wait_ready()
        for service in self.services:
            for node in self._nodes.all:
                service.check(node, {node.node_id for node in self._nodes.all})
            service.settle(old)

    def _write_and_kill(self, leader: OneServer) -> None:
        is_over, answers = threading.Event(), threading.Semaphore(0)

        def write(service: Scaled, through: OneServer) -> None:
            with through.new_client(PATIENCE) as client:
                while not is_over.is_set():
                    if service.scale(client):
                        answers.release()

        with ThreadPoolExecutor(SERVICES) as threads:
            through = self._random.choices(self._nodes.all, k=SERVICES)
            writers = [
                threads.submit(write, service, node)
                for service, node in zip(self.services, through, strict=True)
            ]
            for _ in range(self._random.randrange(_ANSWERS_MAX)):
                assert answers.acquire(timeout=PATIENCE), "a change is acknowledged"
            # When the kill falls, before an answer or after it, is what is tested.
            time.sleep(self._random.random() * _MOMENT_MAX)
            leader.kill()
            self.kills += 1
            is_over.set()
            for writer in writers:
                writer.result()


def main() -> int:
    """Prints what came of the kills; 1 where an acknowledged change was lost."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=50)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    lost: str | None = None
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as root:
        nodes = StaticNodes(Path(root), arguments.nodes, threshold=3)
        try:
            nodes.form()
            nodes.wait_ready()
            kills = Kills(nodes, arguments.seed)
            for _ in range(arguments.rounds):
                kills.run()
        except LostChangeError as error:
            lost = str(error)
        finally:
            nodes.close()
    report: dict[str, Any] = {
        "nodes": arguments.nodes,
        "leader_kills": kills.kills,
        "acknowledged": sum(service.acknowledged for service in kills.services),
        "lost": lost,
        "seed": arguments.seed,
        "kernel": platform.release(),
        "machine": f"{platform.machine()}, {os.cpu_count()} CPUs",
        "seconds": round(time.monotonic() - began),
    }
    print(json.dumps(report, indent=2))
    return int(lost is not None)


if __name__ == "__main__":
    sys.exit(main())

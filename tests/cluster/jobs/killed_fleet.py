"""Workers that are killed and replaced while a job runs."""

import contextlib
from pathlib import Path
from typing import Any

import httpx

from tests.cluster.support.servers import Servers
from tests.harness import Process, end_guards, eventually
from tests.patience import PATIENCE

JOB = "/api/v1/jobs/array"
#: What is killed, in order. The daemon of a worker comes back; a lost node does not.
FAULTS = ("leader", "node", "daemon", "leader", "node", "leader")


class Fleet:
    """Workers that are killed, and new ones in their place."""

    def __init__(self, cluster: Servers) -> None:
        self._cluster, self._token = cluster, cluster.token(uses=10)
        self._workers: dict[str, Process] = {}
        self._started = 0
        #: Ids of the nodes that were lost.
        self.lost: set[int] = set()

    def add(self) -> None:
        self._started += 1
        self._start(f"worker-{self._started}")

    def _start(self, name: str) -> None:
        self._workers[name] = self._cluster.start_worker(name, self._token)

    def _busy_lane(self) -> dict[str, Any]:
        def find() -> dict[str, Any] | None:
            lanes = (lane for lane in look(self._cluster).get("lanes", ()) if lane["state"])
            return next((lane for lane in lanes if lane["node_name"] in self._workers), None)

        return eventually(find, within=2 * PATIENCE, what="a lane on a live worker")

    def restart_daemon(self) -> None:
        name = self._busy_lane()["node_name"]
        self._workers[name].kill()
        self._start(name)

    def lose_node(self) -> None:
        lane = self._busy_lane()
        self._workers.pop(lane["node_name"]).kill()
        end_guards(self._cluster.root / lane["node_name"])
        self.lost.add(lane["node_id"])
        self.add()


def look(cluster: Servers) -> dict[str, Any]:
    """The job; empty while no server can answer."""
    with contextlib.suppress(httpx.HTTPError):
        return cluster.up[0].get(JOB)
    return {}


def highest_started(ran: Path) -> int:
    return max((int(line.split()[0]) for line in ran.read_text().split("\n")[:-1]), default=0)

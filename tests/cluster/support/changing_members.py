"""Servers that are nodes themselves, each with a mode and a list of its own, and their services."""

import json
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import psutil

from tests.cluster.support.servers import OneServer, Servers
from tests.harness import ZLAYERD, eventually
from tests.patience import PATIENCE

#: Holds a lock for as long as it runs, and leaves a trace if another process has it.
_SINGLETON = 'exec 9>>"$0"; flock -n 9 || touch "$0.twice"; echo $$ >"$0.pid"; exec sleep 600'
_REPLICA = 'touch "$0/$$"; exec sleep 600'


class Members(Servers):
    """A cluster whose members change the way the guides say."""

    def __init__(self, root: Path) -> None:
        super().__init__(root, 0)
        self.keys = root / "cluster.keys"
        self._blocks: dict[int, dict[str, Any]] = {}

    def cluster_block(self, server: OneServer) -> dict[str, Any]:
        return self._blocks[server.node_id]

    def machine(self, node_id: int) -> OneServer:
        if all(server.node_id != node_id for server in self.all):
            self.all.append(OneServer(self.root, node_id))
        return self[node_id]

    def configure(self, node_id: int, mode: str, ids: Sequence[int] = ()) -> Path:
        """Writes the file of a machine, with these peers."""
        peers = [self.machine(each) for each in ids]
        block: dict[str, Any] = {"mode": mode}
        if mode == "raft":
            block |= {"node_id": node_id, "peers": [each.peer for each in peers]}
        elif mode == "static":
            listed = [{"id": each.node_id, "api_addr": each.raft} for each in peers]
            block |= {"node_id": node_id, "peers": listed, "act_with": "majority"}
            block |= {"heartbeat_interval": 1, "failure_threshold": 5}
        self._blocks[node_id] = block
        return self.config(self.machine(node_id))

    def offline(self, *args: object) -> None:
        """Runs a verb that needs no server."""
        command = [*ZLAYERD, *map(str, args)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, done.stderr

    def run(self, node_id: int, *args: object) -> str:
        """Runs a verb against a server; returns its output."""
        done = self[node_id].cli(*map(str, args))
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    def set_up(self, node_id: int, mode: str, ids: Sequence[int] = ()) -> None:
        """Gives a new machine the keys, or makes them on the first, and starts it."""
        option = "--keys" if self.keys.exists() else "--save-keys"
        self.offline("init", "-c", self.configure(node_id, mode, ids), option, self.keys)
        self.restart(self[node_id])

    def stop(self, node_id: int, number: signal.Signals = signal.SIGTERM) -> None:
        self[node_id].signal(number)
        eventually(lambda: not self[node_id].is_up, within=PATIENCE, what=f"{node_id} ends")

    def reconfigure(self, node_id: int, mode: str, ids: Sequence[int]) -> None:
        """Restarts a server with another file; its replicas keep running."""
        self.stop(node_id, signal.SIGUSR2)
        self.configure(node_id, mode, ids)
        self.restart(self[node_id])
        client = self[node_id].client
        eventually(lambda: client.get("/readyz").is_success, within=PATIENCE, what="it is ready")

    def raft_add(self, at: int, node_id: int) -> None:
        new = self[node_id]
        self.run(at, "raft", "add", node_id, "--raft", new.raft, "--api", new.http)

    def notes(self, node_id: int) -> str:
        return "\n".join(self[node_id].get("/api/v1/raft/peers").get("notes", ()))

    def wait_note(self, node_id: int, text: str) -> None:
        eventually(lambda: text in self.notes(node_id), within=PATIENCE, what=text)

    def wait_nodes(self, at: int, ids: Sequence[int]) -> None:
        """Waits until a server has these nodes, all Ready, and no others."""

        def states() -> dict[int, str]:
            items = self[at].get("/api/v1/cluster/nodes")["items"]
            return {item["id"]: item["state"] for item in items}

        wanted = dict.fromkeys(ids, "Ready")
        eventually(lambda: states() == wanted, within=PATIENCE, what=f"{at} has nodes {ids}")

    def apply(self, at: int, replicas: int) -> None:
        """Declares the service `web` and the singleton `one`, and waits until they run."""
        (self.root / "pids").mkdir()
        common = {"update": {"healthy_for": "0s"}}
        web = {"name": "web", "replicas": replicas, "disconnect": {"lost_after": "10s"}}
        web["exec"] = ["sh", "-c", _REPLICA, str(self.root / "pids")]
        one = {"name": "one", "singleton": True}
        one["exec"] = ["sh", "-c", _SINGLETON, str(self.root / "one")]
        one["disconnect"] = {"lost_after": "10s", "stop_on_worker_after": "5s"}
        file = self.root / "services.yaml"
        file.write_text("\n---\n".join(json.dumps(common | each) for each in (web, one)))
        self.run(at, "service", "apply", "-f", file)
        self.wait_running(replicas)

    def pids(self) -> set[int]:
        """The processes of both services."""
        singleton = self.root / "one.pid"
        started = [path.name for path in (self.root / "pids").iterdir()]
        started += singleton.read_text().split() if singleton.exists() else []
        return {int(pid) for pid in started if _is_running(pid)}

    def wait_running(self, replicas: int) -> None:
        """Waits for that many replicas and the singleton, which must never have run twice."""
        eventually(lambda: len(self.pids()) == replicas + 1, within=PATIENCE, what="all run")
        assert not (self.root / "one.twice").exists()

    def wait_placed(self, at: int, ids: Sequence[int]) -> None:
        """Waits until `web` has healthy replicas on exactly these nodes."""

        def placed() -> set[int]:
            answer = self[at].client.get("/api/v1/services/web")
            replicas = answer.json()["replicas"] if answer.is_success else []
            return {each["node_id"] for each in replicas if each["state"] == "healthy"}

        eventually(lambda: placed() == set(ids), within=PATIENCE, what=f"web is on {ids}")


def _is_running(pid: str) -> bool:
    # Not by its command line, which is empty for a moment during `exec`.
    try:
        return psutil.Process(int(pid)).status() not in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD)
    except psutil.NoSuchProcess:
        return False

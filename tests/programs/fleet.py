"""A server and two workers that run the files of `examples/services`."""

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import psutil
import yaml

from tests.folders import matching
from tests.harness import ZLAYERD, Cluster, Process, eventually, guards
from tests.ports import free_port, free_ports_for_replicas

Replica = dict[str, Any]

EXAMPLES = Path(__file__).parents[2] / "examples" / "services"
#: Seconds for anything to happen, on a busy machine.
WITHIN = 90
_WORKERS = ("a", "b")


class Follower(NamedTuple):
    """The files that `service logs --follow` writes to."""

    output: Path
    errors: Path


class Fleet:
    """The machines: `/srv` is a folder of the test, and the examples' fixed ports are free ones."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.srv = cluster.root / "srv"
        self.ports = {port: free_port() for port in (5432, 6379)}
        self._copy_examples()
        self._token = cluster.token(uses=len(_WORKERS))
        self._ranges = {name: free_ports_for_replicas() for name in _WORKERS}
        self.workers = {name: self._start(name) for name in _WORKERS}
        cluster.wait_placeable(*_WORKERS, within=WITHIN)

    def _copy_examples(self) -> None:
        shutil.copytree(EXAMPLES, self.srv, ignore=shutil.ignore_patterns("__pycache__"))
        for path in filter(Path.is_file, self.srv.rglob("*")):
            text = path.read_text()
            for fixed, free in self.ports.items():
                text = text.replace(str(fixed), str(free))
            path.write_text(text.replace("/srv/", f"{self.srv}/"))
        for path in (self.srv, *self.srv.rglob("*")):  # Whatever the umask of the checkout was.
            path.chmod(0o755 if os.access(path, os.X_OK) else 0o644)
        (self.srv / "shop" / "venv").symlink_to(sys.prefix)

    def _start(self, name: str) -> Process:
        args = ["--set", f"services.ports={self._ranges[name]}"]
        return self.cluster.start_worker(name, self._token, args)

    @contextlib.contextmanager
    def daemon_killed(self, name: str) -> Iterator[None]:
        """Kills a worker's daemon, and starts the next one after the block."""
        self.workers[name].kill()
        self.cluster.wait_states({name: "Suspect"}, within=WITHIN)
        yield
        self.workers[name] = self._start(name)
        self.cluster.wait_states({name: "Ready"}, within=WITHIN)

    def stored_log(self, replica: Replica) -> bytes:
        """A replica's log files on its worker."""
        folder = self.cluster.root / replica["node_name"]
        files = matching(folder, f"worker/services/**/logs/*/{replica['fence']:020}/*.log")
        return b"".join(path.read_bytes() for path in files)

    def processes(self) -> list[psutil.Process]:
        """The processes of all replicas and their probes."""
        found = guards(self.cluster.root)
        return [process for guard in found for process in guard.children(recursive=True)]


class Service:
    """One example, as an operator handles it from the command line."""

    def __init__(self, fleet: Fleet, name: str, **keys: Any) -> None:
        self.name = name
        self._cluster = fleet.cluster
        self._file = fleet.srv / f"{name}.yaml"
        self.declared = yaml.safe_load(self._file.read_text()) | keys
        # The defaults would make each update take 15 s for each replica.
        self.declared["update"] = {"healthy_for": "200ms"}
        if "health" in self.declared:
            self.declared["health"] |= {"every": "500ms", "timeout": "30s"}

    def apply(self, *, wait: bool = False, **env: str) -> None:
        """Applies the file, with more variables."""
        args = ["--wait", "--timeout", "50s"] if wait else []
        self.declared["env"] = self.declared.get("env", {}) | env
        self._file.write_text(yaml.safe_dump(self.declared))
        self._cluster.cli("service", "apply", "-f", str(self._file), *args)

    def state(self) -> dict[str, Any]:
        return self._cluster.get(f"/api/v1/services/{self.name}")

    def wait[T](self, check: Callable[[], T], what: str) -> T:
        def told() -> str:
            views = (("ps", self.name, "--why"), ("logs", self.name, "--since", "1m"))
            seen = (self._cluster.cli("service", *view, check=False)[-3000:] for view in views)
            return "\n".join([what, *seen])

        return eventually(check, within=WITHIN, what=told)

    def settled(self, version: int, *, apart_from: str = "") -> list[Replica]:
        """Waits until all replicas are healthy in a version, and checks that none was restarted."""

        def look() -> list[Replica]:
            state = self.state()
            found = state["replicas"]
            are_good = all(
                (one["state"], one["version"]) == ("healthy", version)
                and one["node_name"] != apart_from
                for one in found
            )
            is_done = state["phase"] == "done" and len(found) == state["wanted"]
            return found if are_good and is_done else []

        found = self.wait(look, f"all replicas are healthy in version {version}")
        assert [one["restarts"] for one in found] == [0] * len(found)
        return found

    def wait_removed(self) -> None:
        path = f"/api/v1/services/{self.name}"
        self.wait(lambda: self._cluster.client.get(path).status_code == 404, "it is removed")

    @contextlib.contextmanager
    def following(self, *args: str) -> Iterator[Follower]:
        """Runs `service logs --follow` for the time of the block."""
        cluster = self._cluster
        follower = Follower(cluster.root / "followed", cluster.root / "followed.errors")
        where = ["--addr", cluster.url, "--token-file", str(cluster.data / "admin.token")]
        command = [*ZLAYERD, "service", "logs", self.name, "--follow", *where, *args]
        with (
            follower.output.open("wb") as output,
            follower.errors.open("wb") as errors,
            subprocess.Popen(command, stdout=output, stderr=errors) as process,
        ):
            try:
                yield follower
            finally:
                process.kill()

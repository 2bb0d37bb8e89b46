"""A cluster with a registry, and workers that can run its images."""

import contextlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.cluster.containers.registry import Registry, busybox
from tests.cluster.inside.caller import AS_ROOT, Caller
from tests.harness import ZLAYERD, Cluster, Process, eventually
from tests.patience import PATIENCE
from tests.ports import free_ports_for_replicas

MARKS = [pytest.mark.cluster, pytest.mark.timeout(300), AS_ROOT]
#: Runs a worker without root and without capabilities, which can still read this checkout.
AS_USER = ("unshare", "--map-user=4321", "--map-group=4321")


class Rig(Caller):
    """`image` is a small system whose user is `app`."""

    def __init__(self, cluster: Cluster, registry: Registry) -> None:
        super().__init__(cluster)
        self.cluster, self.registry = cluster, registry
        self.image = registry.push("box:1", busybox(), User="app", WorkingDir="/tmp")
        self.workers: dict[str, Process] = {}
        self.token, self._ports = cluster.token(uses=20), free_ports_for_replicas()

    def start(self, name: str, *settings: str, prefix: Sequence[str] = ()) -> None:
        """Starts a worker, or starts it again after a kill."""
        if name in self.workers:
            self.workers[name].close()
        args = [f"--set={one}" for one in (*settings, f"services.ports={self._ports}")]
        self.workers[name] = self.cluster.start_worker(name, self.token, args, [*prefix, *ZLAYERD])
        self.cluster.wait_states({name: "Ready"}, within=PATIENCE)

    def on(self, name: str) -> dict[str, Any]:
        """The key that places work on a worker, which is started if needed. `user` is not root."""
        if name not in self.workers:
            self.start(name, prefix=AS_USER if name == "user" else ())
        return {"place": {"node": self.cluster.nodes()[name]["id"]}}

    def folder(self, name: str) -> Path:
        """The folder of a worker's guard."""
        return self.cluster.root / name / "worker" / "services"

    def put(self, kind: str, name: str, /, **keys: Any) -> Any:
        return self.server.client.put(f"/api/v1/{kind}/{name}", json=keys, timeout=PATIENCE)

    def declare(self, kind: str, name: str, script: str, **keys: Any) -> None:
        answer = self.put(kind, name, **{"exec": ["sh", "-c", script] if script else None, **keys})
        assert answer.is_success, answer.text

    def pinned(self, image: str) -> str:
        """The reference with its digest, which needs no look-up."""
        return f"{image}@{self.registry.digests[image.partition('/')[2]]}"

    def output(self, name: str, script: str = "", **keys: Any) -> str:
        """What a job prints."""
        self.job(name, script, **keys)
        return "\n".join(one.text for one in self.api.jobs.logs(name) if one.stream != "guard")

    def wait_for(self, name: str, text: str) -> dict[str, Any]:
        """Returns the first description of a service that has this text."""

        def look() -> Any:
            return self.server.get(f"/api/v1/services/{name}")

        def with_text() -> Any:
            return found if text in str(found := look()) else None

        return eventually(with_text, within=PATIENCE, what=lambda: str(look()))

    def end(self, name: str) -> None:
        """Removes a service, and waits until it is gone."""
        self.remove("services", name)
        path = f"/api/v1/services/{name}"
        eventually(lambda: self.server.client.get(path).is_error, within=PATIENCE, what=name)


def processes(mark: str) -> list[psutil.Process]:
    """The living processes that have this text in their variables."""
    found = []
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error, OSError):
            if mark.encode() in Path(f"/proc/{process.pid}/environ").read_bytes():
                found.append(process)
    return found

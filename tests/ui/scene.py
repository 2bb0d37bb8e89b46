"""A real cluster for the dashboard to show: three servers, some workers, services and jobs."""

import contextlib
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from tests.cluster.support.servers import OneServer, Servers, servers
from tests.harness import ZLAYERD, Process, eventually
from tests.patience import PATIENCE
from tests.ports import free_ports_for_replicas

_WITH_CORES = """
import runpy
from zlayer_native.enrollment import profile
profile.usable_cores = lambda: {}
runpy.run_module("zlayer_native.cli", run_name="__main__")
"""


class Scene:
    """Changes go through the leader."""

    def __init__(self, cluster: Servers) -> None:
        self.cluster = cluster
        self.workers: dict[str, Process] = {}

    @property
    def leader(self) -> OneServer:
        return self.cluster.leader()

    def change(self, method: str, path: str, document: object) -> Any:
        answer = self.leader.client.request(method, f"/api/v1/{path}", json=document)
        assert answer.is_success, answer.text
        return answer.json()

    def get(self, path: str) -> Any:
        return self.leader.get(f"/api/v1/{path}")

    def nodes(self) -> dict[str, dict[str, Any]]:
        return {node["name"]: node for node in self.get("cluster/nodes")["items"]}

    def add_workers(self, names: Sequence[str], cores: int | None = None) -> None:
        """With `cores`, the workers offer that many, whatever the machine has."""
        program = ZLAYERD if cores is None else [sys.executable, "-c", _WITH_CORES.format(cores)]
        token = self.cluster.token(uses=len(names))
        for name in names:
            more = ["--set", f"services.ports={free_ports_for_replicas()}"]
            self.workers[name] = self.cluster.start_worker(name, token, program=program, more=more)

        def are_ready() -> bool:
            nodes = self.nodes()
            return all(nodes.get(name, {}).get("state") == "Ready" for name in names)

        eventually(are_ready, within=PATIENCE, what=f"{names} are ready")

    def label(self, name: str, **labels: str) -> None:
        self.change("PUT", f"cluster/nodes/{self.nodes()[name]['id']}/labels", {"set": labels})

    def apply(self, name: str, script: str = "exec sleep 3600", **keys: Any) -> None:
        """Declares a service whose replicas run a shell script."""
        quick = {"update": {"healthy_for": "100ms"}, "stop": {"unready_first": "0s"}}
        document = {"name": name, "exec": ["sh", "-c", script], **quick, **keys}
        self.change("PUT", f"services/{name}", document)

    def wait_rolled_out(self, name: str) -> None:
        def is_done() -> bool:
            service = self.get(f"services/{name}")
            return service["phase"] == "done" and service["ready"] == service["wanted"]

        eventually(is_done, within=PATIENCE, what=f"{name} is rolled out")

    def apply_job(self, name: str, script: str, **keys: Any) -> None:
        document = {"name": name, "kind": "job", "exec": ["sh", "-c", script], **keys}
        self.change("PUT", f"jobs/{name}", document)


@contextlib.contextmanager
def scene(root: Path, **cluster: Any) -> Iterator[Scene]:
    with servers(root, 3, **cluster) as running:
        yield Scene(running)

"""A cluster on which the examples of compute engines run."""

import contextlib
import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.cluster.life.machines import Machine
from tests.cluster.life.manual import Section
from tests.cluster.support.namespaces import Network, address, why_not
from tests.harness import eventually
from tests.patience import LONG_PATIENCE
from tests.requirements import require

_EXAMPLES = Path(__file__).parents[2] / "examples"
_ENGINES = Path(__file__).parents[2] / "target" / "engines"
#: Read on import, so that the gate fails if the file moves, although it leaves these tests out.
_SERVER = (_EXAMPLES / "own-proxy" / "server.yaml").read_text()


class Site:
    """A server, at which the commands are typed, and three workers."""

    def __init__(self, network: Network, root: Path) -> None:
        self.network = network
        self.shared = root / "shared"
        self.server, *self.workers = (Machine(network, number, root) for number in network.hosts)

    def start(self) -> None:
        self._copy_examples()
        dns = {"dns": {"bind": "10.0.0.1:53"}}  # The workers ask it directly.
        self.server.write("server.yaml", yaml.safe_load(_SERVER) | dns)
        self.server.start("zlayerd server -c server.yaml")
        self.run("zlayerd status --wait 2m")
        self.run("zlayerd token create --uses 3 --out workers.token")
        for worker in self.workers:
            self._join(worker)
        eventually(
            lambda: self.run("zlayerd node ls").count("Ready") == 3,
            within=LONG_PATIENCE,
            what="workers",
        )

    def _copy_examples(self) -> None:
        hooks = self.server.path("hooks")
        hooks.mkdir()
        shutil.copy(Path(__file__).with_name("ray_hook.py"), hooks)
        for_ray = {
            "RAY_TMPDIR": "/var/lib",  # The machines share /tmp.
            "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",
            "RAY_START_HOOK": "ray_hook.use_own_address",
            "PYTHONPATH": str(hooks),
        }
        for folder in ("jobs", "services/engines"):
            for path in shutil.copytree(_EXAMPLES / folder, self.server.path(folder)).glob(
                "*.yaml"
            ):
                text = path.read_text().replace("/mnt/shared", str(self.shared))
                documents = list(yaml.safe_load_all(text))
                for document in documents:
                    del document["requirements"]
                    document.pop("python_version", None)
                    if path.stem == "ray":
                        document["env"] = document.get("env", {}) | for_ray
                path.write_text(yaml.safe_dump_all(documents))

    def _join(self, worker: Machine) -> None:
        """Starts a worker whose host name has a loopback address, as on Debian."""
        self.server.copy("workers.token", worker)
        worker.path("hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {worker.name}\n")
        worker.path("resolv.conf").write_text(f"nameserver {address(1)}\n")
        mounts = "mount --bind hosts /etc/hosts && mount --bind resolv.conf /etc/resolv.conf"
        join = "zlayerd worker --server 10.0.0.1:3670 --token-file workers.token"
        worker.start(f"sh -c '{mounts} && PATH={_ENGINES}/bin:$PATH exec {join}'")

    def run(self, line: str) -> str:
        return self.server.run(line).stdout

    def follow(self, heading: str) -> str:
        """Runs the commands of a section; returns what the last one printed."""
        return [self.run(line) for line in Section("guides/engines.md", heading).commands()][-1]

    def job(self, name: str) -> dict[str, Any]:
        return json.loads(self.run(f"zlayerd job ps {name} -o json"))

    def engine_processes(self) -> list[int]:
        """The ids of the workers' processes that have a file of the engines in memory."""
        found = []
        for worker in self.workers:
            for pid in self.network.processes(worker.number):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    if str(_ENGINES.resolve()) in Path(f"/proc/{pid}/maps").read_text():
                        found.append(pid)
        return found

    def print_output(self) -> None:
        """Prints the output of all services and jobs, for the report of a failure."""
        for kind in ("service", "job"):
            for each in (self.server.get(f"/api/v1/{kind}s") or {}).get("items", []):
                self.server.attempt(f"zlayerd {kind} logs {each['name']}")


@pytest.fixture
def site(root: Path) -> Iterator[Site]:
    require(ip="iproute2", unshare="util-linux", hostname="hostname")
    assert (_ENGINES / ".installed").exists(), "`make test-engines-setup` installs the engines"
    if reason := why_not():
        pytest.skip(f"not run, there are no network namespaces here: {reason}")
    with Network(4) as network, contextlib.ExitStack() as cleanup:
        made = Site(network, root)
        for machine in (made.server, *made.workers):
            cleanup.callback(machine.power_off)
        made.start()
        cleanup.callback(made.print_output)
        yield made

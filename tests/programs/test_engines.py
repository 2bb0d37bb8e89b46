"""Follows docs/guides/engines.md with the real PyTorch, Dask and Ray.

The machines are network namespaces without a route to anything but each other. The packages are on
the workers' PATH, in place of the examples' `requirements`.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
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

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(1200)]

_EXAMPLES = Path(__file__).parents[2] / "examples"
_ENGINES = Path(__file__).parents[2] / "target" / "engines"
#: Read on import, so that the gate fails if the file moves, although it leaves these tests out.
_SERVER = (_EXAMPLES / "own-proxy" / "server.yaml").read_text()
_SUM = sum(number * number for number in range(100))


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


def _starts(output: str) -> list[tuple[int, int, int]]:
    """The rank, the number of ranks and the first epoch of each start of train.py."""
    found = re.findall(r"rank (\d+) of (\d+) starts at epoch (\d+)", output)
    return sorted((int(rank), int(ranks), int(epoch)) for rank, ranks, epoch in found)


def _weights(output: str, ranks: int) -> list[float]:
    """The trained weights. Ranks see different data, so they agree only if they share gradients."""
    found = re.findall(r"has the weights (\[.*?\])", output)
    assert found == found[:1] * ranks
    weights = json.loads(found[0])
    assert weights == pytest.approx([1] * 8, abs=0.01)
    return weights


def _nodes_of_ranks(job: dict[str, Any]) -> dict[int, str]:
    return {lane["task"]: lane["node_name"] for lane in job["lanes"] if lane["task"] is not None}


def test_a_gang_trains_and_resumes_from_its_checkpoint_when_a_node_is_lost(site: Site) -> None:
    output = site.follow("PyTorch")
    assert _starts(output) == [(0, 2, 1), (1, 2, 1)]
    undisturbed = _weights(output, ranks=2)

    # Rank 0 of the next run blocks when it opens this pipe for its third checkpoint.
    checkpoints = site.shared / "torch" / "2"
    checkpoints.mkdir()
    pipe = checkpoints / "epoch-0003.partial"
    os.mkfifo(pipe)
    site.run("zlayerd job trigger torch")
    eventually((checkpoints / "epoch-0002.pt").exists, within=LONG_PATIENCE, what="two checkpoints")
    name = eventually(
        lambda: _nodes_of_ranks(site.job("torch")).get(0), within=LONG_PATIENCE, what="rank 0 runs"
    )
    (lost,) = (worker for worker in site.workers if worker.name == name)
    # First the network, so that nobody is told of closed connections.
    site.network.split([lost.number], set(site.network.hosts) - {lost.number})
    lost.power_off()
    pipe.unlink()

    site.run("zlayerd job wait torch")
    output = site.server.attempt("zlayerd job logs torch").stdout  # Without the lost node's part.
    assert [start for start in _starts(output) if start[2] != 1] == [(0, 2, 3), (1, 2, 3)]
    assert _weights(output, ranks=2) == undisturbed
    assert site.job("torch")["run"]["retried"] == 0


def test_torchrun_starts_two_ranks_on_each_of_two_nodes(site: Site) -> None:
    output = site.follow("torchrun")
    assert _starts(output) == [(rank, 4, 1) for rank in range(4)]
    _weights(output, ranks=4)
    assert len({lane["node_name"] for lane in site.job("torchrun")["lanes"]}) == 2


def _wait_for_workers(site: Site, job: str, count: int) -> None:
    """Runs the job until it sees `count` workers: a replica is healthy before it has joined."""

    def sees_them() -> bool:
        site.server.attempt(f"zlayerd job trigger {job} --wait")
        output = site.run(f"zlayerd job logs {job}")
        return f"sum: {_SUM}\n" in output and f"workers: {count}\n" in output

    eventually(sees_them, within=3 * LONG_PATIENCE, what=f"{job} sees {count} workers")


@pytest.mark.parametrize(("heading", "head"), [("Dask", "dask-scheduler"), ("Ray", "ray-head")])
def test_workers_join_their_head_as_they_are_scaled_and_after_its_restart(
    site: Site, heading: str, head: str
) -> None:
    engine = heading.lower()
    assert f"sum: {_SUM}\n" in site.follow(heading)
    _wait_for_workers(site, f"{engine}-squares", 3)

    site.run(f"zlayerd service scale {engine}-worker=2 --wait")
    _wait_for_workers(site, f"{engine}-squares", 2)

    site.run(f"zlayerd service restart {head} --wait")
    _wait_for_workers(site, f"{engine}-squares", 2)

    assert site.engine_processes()
    for name in (f"{engine}-worker", head):
        site.run(f"zlayerd service rm {name} --yes --wait")
    eventually(lambda: not site.engine_processes(), within=LONG_PATIENCE, what="no process is left")

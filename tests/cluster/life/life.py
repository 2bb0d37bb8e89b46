"""The stages of a cluster's life, as far as they are the same in all modes."""

import contextlib
import signal
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, ClassVar

from tests.builds import TODAY, Build
from tests.cluster.life.machines import Machine
from tests.cluster.life.manual import Section, refused_commands
from tests.cluster.life.witness import Witness
from tests.cluster.support.namespaces import Network
from tests.harness import eventually
from tests.patience import LONG_PATIENCE

#: For each command in the table of refusals, how it is tried and what its error must say.
_REFUSED = {
    "token create": ("token create", "has no workers"),
    "server --join": ("server -c /etc/zlayer/node.yaml --join t --server 10.0.0.1:3670", "--keys"),
    "worker": ("worker -c /etc/zlayer/node.yaml", "worker-tier"),
    "raft add": ("raft add 9 --raft 10.0.0.2:3671 --api 10.0.0.2:3669", "mode"),
    "raft remove": ("raft remove 1 --yes", "mode"),
    "raft transfer-leadership": ("raft transfer-leadership", "mode"),
    "node remove": ("node remove 1 --yes", "server|cluster.peers"),
    "node label": ("node label 1 rack=7", "cluster.peers"),
    "ca rotate": ("ca rotate", "restore a backup"),
}


class Life(ABC):
    """A cluster and its operator, who does what the manual says."""

    mode: ClassVar[str]
    #: How many machines it needs, including the operator's own.
    hosts: ClassVar[int]

    def __init__(self, network: Network, root: Path, first_build: Build) -> None:
        self.network = network
        self.machines = {number: Machine(network, number, root) for number in network.hosts}
        #: The operator's machine. It keeps the backups, and is never a member.
        self.desk = self.machines[self.hosts]
        self.servers: list[Machine] = []
        self.witness = Witness(root / "witness")
        self.replicas = 2
        self.first_build = first_build

    def close(self) -> None:
        for machine in self.machines.values():
            machine.power_off()

    # --- looking ------------------------------------------------------------------------------

    @property
    def nodes(self) -> list[Machine]:
        """The machines that run replicas."""
        return self.servers

    @property
    def server(self) -> Machine:
        """A server that is up."""
        return next(each for each in self.servers if each.daemon)

    def other_than(self, machine: Machine) -> Machine:
        return next(each for each in self.servers if each.daemon and each is not machine)

    def wait(self, check: Callable[[], Any], what: str) -> Any:
        def report() -> str:
            for verb in ("status", "node ls", "service ls", "service ps web", "service ps one"):
                self.server.attempt(f"zlayerd {verb}")
            return f"{what}; running: {self.witness.all()}"

        return eventually(check, within=LONG_PATIENCE, what=report)

    def leader(self) -> Machine:
        def find() -> Machine | None:
            status = self.server.get("/api/v1/status") or {}
            return next((each for each in self.servers if each.id == status.get("leader")), None)

        return self.wait(find, "there is a leader")

    def holder(self) -> Machine:
        """The machine that runs the singleton."""
        (name,) = self.witness.running("one").values()
        return next(each for each in self.nodes if each.name == name)

    def listed(self) -> dict[str, dict[str, Any]]:
        """The cluster's nodes, by name."""
        page = self.server.get("/api/v1/cluster/nodes") or {"items": []}
        return {node["name"]: node for node in page["items"]}

    def healthy(self, service: str) -> int:
        found = self.server.get(f"/api/v1/services/{service}") or {"replicas": []}
        return sum(replica["state"] == "healthy" for replica in found["replicas"])

    def states(self) -> list[str]:
        return [node["state"] for node in self.listed().values()]

    def wait_nodes(self) -> None:
        ready = ["Ready"] * len(self.nodes)
        self.wait(lambda: self.states() == ready, f"the nodes are {self.nodes}")

    def wait_replicas(self, service: str, count: int) -> None:
        def is_reached() -> bool:
            return len(self.witness.running(service)) == count == self.healthy(service)

        self.wait(is_reached, f"{service} has {count} replicas")

    def settle(self) -> None:
        """Waits until all members are ready, and both services run on them and nowhere else."""
        self.wait_nodes()
        self.wait_replicas("web", self.replicas)
        self.wait_replicas("one", 1)
        assert set(self.witness.all().values()) <= {each.name for each in self.nodes}

    @contextlib.contextmanager
    def undisturbed(self) -> Iterator[None]:
        """Checks that the block ends with the processes that it began with."""
        before = self.witness.all()
        yield
        self.settle()
        assert self.witness.all() == before

    def scale_up(self) -> None:
        """Adds a replica, from the operator's machine."""
        self.replicas += 1
        self.desk.run(f"zlayerd service scale web={self.replicas}")
        self.wait_replicas("web", self.replicas)

    def check_gets_work(self, new: Machine) -> None:
        self.settle()
        self.replicas = max(self.replicas, len(self.nodes)) - 1
        self.scale_up()
        self.desk.run("zlayerd service rebalance web")
        self.wait(lambda: new.name in self.witness.running("web").values(), f"{new} gets work")

    # --- the stages ---------------------------------------------------------------------------

    def set_up(self) -> None:
        self.create()
        self.wait_nodes()
        self.server.path("services.yaml").write_text(self.witness.service_file(self.replicas))
        self.server.run("zlayerd service apply -f services.yaml")

    def reach_the_api(self) -> None:
        created = self.server.run("zlayerd api-token create ada --scope admin")
        Section("guides/access.md", "From another machine").quote("zlayerd context add")
        (line,) = (each for each in created.stderr.splitlines() if "zlayerd context add" in each)
        self.desk.run(line.strip(), piped=created.stdout)
        self.scale_up()

    def try_what_is_refused(self) -> None:
        with self.undisturbed():
            for command in sorted(refused_commands(self.mode)):
                line, ways_out = _REFUSED[command]
                done = self.server.attempt(f"zlayerd {line}")
                assert done.returncode != 0, line
                assert any(each in done.stderr for each in ways_out.split("|")), done.stderr

    def kill_the_leader(self) -> None:
        leader = self.leader()
        leader.power_off()
        self.wait(lambda: self.leader() is not leader, "another server leads")
        before = self.witness.running("web").keys()
        self.replicas += 1
        self.desk.run(f"zlayerd service scale web={self.replicas}")
        self.wait(lambda: self.witness.running("web").keys() - before, "a replica is added")
        leader.start()

    def upgrade(self) -> None:
        guide = Section("guides/upgrades.md", "One server at a time")
        guide.quote("Upgrade the leader last")
        guide.quote("end the daemon with `kill -USR2` and start the new one")
        leader = self.leader()
        workers = [each for each in self.nodes if each not in self.servers]
        with self.undisturbed():
            for server in sorted(self.servers, key=lambda each: each is leader):
                server.restart()
                server.run("zlayerd status --wait 30s")
            for worker in workers:
                worker.stop(signal.SIGUSR2)
            # So that `Ready` afterwards is the state of the new daemons.
            self.wait(lambda: not workers or "Ready" not in self.states(), "the workers are gone")
            for worker in workers:
                worker.build = TODAY
                worker.start()

    def lose_everything(self) -> None:
        for server in self.servers:
            server.power_off()
            server.wipe()
        assert self.desk.attempt("zlayerd service ls").returncode != 0

    def restore(self) -> None:
        """The services come back, and the operator's context still works."""
        self.restore_servers()
        self.settle()
        self.scale_up()

    @abstractmethod
    def create(self) -> None: ...

    @abstractmethod
    def add_a_member(self) -> None: ...

    @abstractmethod
    def replace_a_member(self) -> None: ...

    @abstractmethod
    def back_up(self) -> None: ...

    @abstractmethod
    def restore_servers(self) -> None: ...

    @abstractmethod
    def shrink(self) -> None: ...

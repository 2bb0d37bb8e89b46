"""Three servers and two workers with a database, set up and checked by the manual's commands."""

import contextlib
import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.machines.defects import failed_checks
from tests.machines.lan import Lan
from tests.machines.nspawn import NspawnMachine
from tests.machines.operating import Operator
from tests.machines.workload import GENTLY, Workload


class Fleet:
    """Boots and sets up five machines of both systems. The first worker has the database.

    Args:
        by_name: whether servers advertise their names instead of their addresses.
        wheel: what the machines have installed; by default, the build under test.
        system: the system of all machines, instead of both.
    """

    def __init__(
        self, lan: Lan, *, by_name: bool = False, wheel: Path | None = None, system: str = ""
    ) -> None:
        self.lan, self.by_name = lan, by_name
        #: Stays true after a change that has failed.
        self.is_changing = False
        releases = {"s1": 12, "s2": 13, "s3": 12, "w1": 13, "w2": 12}
        machines = [
            lan.add(name, system or f"debian-{number}", wheel) for name, number in releases.items()
        ]
        self.servers, self.workers = machines[:3], machines[3:]
        first, *others = self.servers
        first.sh(f"zlayerd setup server --advertise {self.host(first)}")
        self.operator = Operator(first)
        for server in others:
            self.join_server(server)
        for worker in self.workers:
            self.join_worker(worker)
        self.workload = Workload(self.workers[0], self.operator)
        self.workload.start()

    def host(self, server: NspawnMachine) -> str:
        return f"{server.name}.test" if self.by_name else server.address

    def endpoint(self, server: NspawnMachine, port: int) -> str:
        host = self.host(server)
        return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"

    def join_server(self, machine: NspawnMachine, options: str = "") -> None:
        self._join(machine, "server", f"--advertise {self.host(machine)} {options}")

    def join_worker(self, machine: NspawnMachine, options: str = "") -> None:
        self._join(machine, "worker", options)

    def _join(self, machine: NspawnMachine, role: str, options: str) -> None:
        server = self.operator.server
        token = server.sh(f"zlayerd token create --role {role} -q").encode()
        where = f"--server '{self.endpoint(server, 3670)}'"
        machine.sh(f"zlayerd setup {role} {where} --token-file - {options}", token)

    def server_id(self, server: NspawnMachine) -> int:
        """Returns the id of the member that the cluster knows at this machine's address."""
        peers = json.loads(self.operator.server.sh("zlayerd raft peers -o json"))["items"]
        ids = {peer["raft_addr"]: peer["id"] for peer in peers}
        assert self.endpoint(server, 3671) in ids, peers
        return ids[self.endpoint(server, 3671)]

    def wait_status(self, code: int, pattern: str = "") -> None:
        """Waits until `status --check` exits with this code, and prints this."""
        server, answers = self.operator.server, []

        def is_so() -> bool:
            answers.append(done := server.run("zlayerd status --check"))
            return done.returncode == code and bool(re.search(pattern, done.stdout))

        server.until(is_so, lambda: answers[-1].stdout + answers[-1].stderr)

    @contextlib.contextmanager
    def changing(self, *machines: NspawnMachine) -> Iterator[None]:
        """Writes during the block. After it, nothing is lost, and these machines pass `doctor`."""
        self.is_changing = True
        with self.workload.writing(GENTLY):
            yield
            self.operator.wait_ready(*(worker.name for worker in self.workers))
            self.wait_status(0)
            self.workload.wait_for_writes()
        self.workload.check_nothing_is_lost()
        self.is_changing = False
        asking = ["pg_isready", "--host", self.workers[0].address]
        assert subprocess.run(asking, check=False).returncode == 0
        for machine in machines:
            assert failed_checks(machine) == {}, machine.name


def wait_for_doctor(machine: NspawnMachine, cause: str) -> None:
    """Waits until the detail of a failed check matches this pattern."""

    def is_named() -> bool:
        return any(re.search(cause, check["detail"]) for check in failed_checks(machine).values())

    machine.until(is_named, lambda: f"{cause!r} in {failed_checks(machine)}")

"""The guides of the worker tier."""

import shutil

from tests.cluster.life.life import Life
from tests.cluster.life.machines import Machine
from tests.cluster.life.manual import Section

_SERVER = "zlayerd server -c /etc/zlayer/server.yaml"


class WorkerTier(Life):
    """Servers are on machines 1 to 5, and workers on 6 to 8."""

    mode, hosts = "worker-tier", 9

    workers: tuple[Machine, ...] = ()

    @property
    def nodes(self) -> list[Machine]:
        return list(self.workers)

    def _add_server(self, new: Machine) -> None:
        guide = Section("guides/servers.md", "Add a server")
        member = self.server
        member.follow(guide.commands(0))
        member.copy("server.token", new)
        guide.quote("delete both copies of the file afterwards")
        member.path("server.token").unlink()
        guide = Section("guides/without-systemd.md", "Further servers")
        (join,) = guide.commands(0)
        join = join.replace(".4:", f".{new.number}:")
        join = join.replace("--server 10.0.0.1:", f"--server 10.0.0.{member.number}:")
        new.start(join)  # Host names don't resolve here, so workers need the --raft host.
        guide.quote("later starts need no `--join`, `--server` or `peers`")
        new.start_command = "zlayerd server"
        self.servers.append(new)
        self._wait_voters()

    def _wait_voters(self) -> None:
        def voters() -> dict[str, int]:
            peers = self.server.get("/api/v1/raft/peers") or {"items": []}
            voting = [each for each in peers["items"] if each["voter"]]
            return {each["raft_addr"]: each["id"] for each in voting}

        self.wait(lambda: len(voters()) == len(self.servers), f"the voters are {self.servers}")
        for raft_addr, server_id in voters().items():
            self.machines[int(raft_addr.removesuffix(":3671").rpartition(".")[2])].id = server_id

    def _remove_server(self, removed: Machine) -> None:
        (remove,) = Section("guides/servers.md", "Replace a server").commands()
        self.other_than(removed).run(remove.replace("3", str(removed.id)))
        self.servers.remove(removed)
        self._wait_voters()

    def _add_worker(self, new: Machine) -> None:
        guide = Section("guides/without-systemd.md", "Workers")
        self.server.follow(guide.commands(0))
        self.server.copy("workers.token", new, "/etc/zlayer/token")
        new.follow(guide.commands(1))
        self.workers += (new,)

    def create(self) -> None:
        # A server that joins as a release keeps its API on loopback, also after its upgrade.
        for number in (1, 6, 7):
            self.machines[number].build = self.first_build
        first = self.machines[1]
        first.write(*Section("guides/without-systemd.md", "A server").file())
        first.start(_SERVER)
        self.servers = [first]
        self.leader()
        for number in (2, 3):
            self._add_server(self.machines[number])
        for number in (6, 7):
            self._add_worker(self.machines[number])

    def add_a_member(self) -> None:
        with self.undisturbed():
            self._add_server(self.machines[4])
            self._add_worker(self.machines[8])
        self.check_gets_work(self.machines[8])

    def kill_the_leader(self) -> None:
        singleton = self.witness.running("one")
        super().kill_the_leader()
        assert self.witness.running("one") == singleton

    def replace_a_member(self) -> None:
        with self.undisturbed():
            failed = self.machines[3]
            failed.power_off()
            self.wait(lambda: self.leader() is not failed, "another server leads")
            self._remove_server(failed)
            self._add_server(self.machines[5])

    def back_up(self) -> None:
        guide = Section("guides/backups.md", "Save a backup by hand")
        self.server.follow(guide.commands())
        self.server.copy("backup.zlb", self.desk)
        guide.quote("also back up one server's `cluster/` folder")
        shutil.copytree(self.machines[1].data / "cluster", self.desk.path("backup/cluster"))

    def restore_servers(self) -> None:
        """Restores under the workers, which still run their replicas."""
        first = self.machines[1]
        self.desk.copy("backup.zlb", first)
        shutil.copytree(self.desk.path("backup/cluster"), first.path("backup/cluster"))
        first.write(*Section("guides/without-systemd.md", "A server").file())
        guide = Section("guides/backups.md", "Restore the same cluster")
        guide.quote("start it with that server's configuration")
        before = self.witness.all()
        # These machines have no systemd, and the server runs as root.
        for line in guide.commands():
            if line == "systemctl start zlayerd":
                first.start(_SERVER)
            else:
                first.run(line)
        self.servers = [first]
        self._wait_voters()
        guide.quote("all replicas restart once")
        self.wait(lambda: not before.keys() & self.witness.all().keys(), "the replicas restart")
        for number in (2, 3):
            self.machines[number].wipe()
            self._add_server(self.machines[number])

    def shrink(self) -> None:
        removed = self.leader()
        with self.undisturbed():
            self._remove_server(removed)
            assert removed.wait_exit() == 5
        worker = self.holder()
        drain = Section("guides/drain.md").commands()[1]
        self.server.run(drain.replace("w1", worker.name))
        worker.stop()
        self.server.run(f"zlayerd node remove {worker.name}")
        self.workers = tuple(each for each in self.workers if each is not worker)

"""The guides of the modes whose servers run the services: `single-node`, `raft` and `static`."""

import signal
from typing import Any, ClassVar

import yaml

from tests.cluster.life.life import Life
from tests.cluster.life.machines import Machine
from tests.cluster.life.manual import Section

_KEYS = "cluster.keys"
_BACKUP = "backup.zlb"


class _WithKeysFile(Life):
    #: Heading of the section that is about this mode alone.
    heading: ClassVar[str]

    def guide(self, heading: str | None = None) -> Section:
        return Section("guides/other-modes.md", heading or self.heading)

    def configure(self, machine: Machine) -> None:
        """Writes the guide's file, with the machine's id and the current servers as `peers`."""
        path, document = self.guide().file()
        cluster = document["cluster"]
        first = cluster["peers"][0]
        cluster["node_id"] = machine.id
        cluster["peers"] = [_entry(first, each) for each in self.servers]
        machine.write(path, document)

    def install(self, machine: Machine, lines: list[str] | None = None) -> None:
        """Sets up a further machine."""
        self.configure(machine)
        self.desk.copy(_KEYS, machine)
        machine.follow(lines or self.guide("Set up").commands(1))

    def check_status(self, machine: Machine) -> None:
        machine.run(self.guide("Set up").quote("zlayerd status --wait 30s"))

    def create(self) -> None:
        self.servers = [self.machines[number] for number in (1, 2, 3)]
        for server in self.servers:
            server.build = self.first_build
        first, *others = self.servers
        guide = self.guide("Set up")
        self.configure(first)
        first.follow(guide.commands(0))
        first.copy(_KEYS, self.desk)
        for other in others:
            self.install(other)
        self.check_status(first)

    def back_up(self) -> None:
        server = self.servers[-1]
        server.follow(self.guide("Back up").commands())
        server.copy(_BACKUP, self.desk)

    def restore_on(self, machine: Machine) -> None:
        self.desk.copy(_BACKUP, machine)
        self.install(machine, self.guide("Restore").commands())
        machine.path(_BACKUP).unlink()


def _entry(example: dict[str, Any], machine: Machine) -> dict[str, Any]:
    addresses = {key: value for key, value in example.items() if key.endswith("_addr")}
    own = {key: value.replace(".1:", f".{machine.number}:") for key, value in addresses.items()}
    return example | own | {"id": machine.id}


def _for(machine: Machine, line: str, example: int) -> str:
    """The command with the machine's id and address in place of the example's."""
    line = line.replace(f"10.0.0.{example}:", f"10.0.0.{machine.number}:")
    return " ".join(str(machine.id) if word == str(example) else word for word in line.split())


class SingleNode(_WithKeysFile):
    mode, heading, hosts = "single-node", "A single node", 3
    #: What the operator has added to the guide's file.
    _added = "{}"

    def configure(self, machine: Machine) -> None:
        path, document = self.guide().file()
        machine.write(path, document | yaml.safe_load(self._added))

    def create(self) -> None:
        server = self.machines[1]
        self.servers = [server]
        server.build = self.first_build
        self.configure(server)
        server.follow(self.guide("Set up").commands())
        self.check_status(server)
        server.copy(_KEYS, self.desk)

    def reach_the_api(self) -> None:
        self._added = self.guide().quote('http: {bind: "0.0.0.0:3669"}')
        with self.undisturbed():
            self.configure(self.server)
            self.server.restart()
        super().reach_the_api()

    def add_a_member(self) -> None:
        """Refused; `grow` follows the way out."""
        self.guide().quote("Mode `single-node` has no other members")
        done = self.server.attempt(self.guide("Raft mode").commands(0)[0])
        assert done.returncode != 0
        assert "on a single node, switch to another mode first" in done.stderr

    def kill_the_leader(self) -> None:
        Section("reference/modes.md").quote("the cluster is down until it is back")
        server = self.server
        with self.undisturbed():
            server.stop(signal.SIGKILL)
            server.start()
        server.power_off()
        server.start()

    def replace_a_member(self) -> None:
        self.guide().quote("stop the server with SIGTERM")
        self.back_up()
        old = self.server
        old.stop()
        assert not self.witness.all()
        old.power_off()
        old.wipe()  # The new machine takes over the address.
        self.restore_servers()

    def restore_servers(self) -> None:
        self.restore_on(self.servers[0])

    def shrink(self) -> None:
        Section("reference/modes.md", "Operating each mode").quote("A single node can't shrink")
        with self.undisturbed():
            assert "the only one" in self.desk.attempt("zlayerd node remove 1 --yes").stderr

    def grow(self) -> None:
        first, second = self.servers = [self.machines[1], self.machines[2]]
        path, document = self.guide("Raft mode").file()
        guide = self.guide()
        second.id = int(guide.quote("201"))  # This node has been restored.
        example = document["cluster"]["peers"][0]
        document["cluster"]["peers"] = [_entry(example, each) for each in self.servers]
        with self.undisturbed():
            first.write(path, document)
            first.restart()
            document["cluster"]["node_id"] = second.id
            second.write(path, document)
            self.desk.copy(_KEYS, second)
            second.follow(self.guide("Set up").commands(1))
            first.follow(_for(second, line, 4) for line in self.guide("Raft mode").commands(0))
        self.check_gets_work(second)


class Raft(_WithKeysFile):
    mode, heading, hosts = "raft", "Raft mode", 6

    def _add(self, new: Machine) -> None:
        guide = self.guide()
        member = self.server
        self.servers.append(new)
        self.install(new)
        member.follow(_for(new, line, 4) for line in guide.commands(0))
        for server in self.servers:
            self.configure(server)

    def _forget(self, removed: Machine) -> None:
        self.servers.remove(removed)
        for server in self.servers:
            self.configure(server)

    def add_a_member(self) -> None:
        with self.undisturbed():
            self._add(self.machines[4])
        self.check_gets_work(self.machines[4])

    def replace_a_member(self) -> None:
        """Replaces a server that seems dead, but is cut off and still runs the singleton."""
        guide = self.guide()
        lost, singleton = self.holder(), self.witness.running("one")
        self.network.split([lost.number], set(self.machines) - {lost.number})
        self.servers.sort(key=lambda each: each is lost)
        self.wait(lambda: self.leader() is not lost, "another server leads")
        guide.quote("Skip the drain if the machine is dead")
        self.server.run(_for(lost, guide.commands(1)[1], 3))
        self._forget(lost)
        guide.quote("A node with a singleton stays")

        def is_given_up() -> bool:
            return self.listed().get(lost.name, {}).get("state") in ("Unreachable", "Left")

        self.wait(is_given_up, "its lease expires, and its node stays")
        assert lost.name in self.server.run("zlayerd service ps one").stdout
        assert self.witness.running("one") == singleton

        lost.power_off()
        lost.wipe()
        self.network.heal()
        self.server.run(_for(lost, guide.quote("zlayerd node remove 3 --yes"), 3))
        self._add(self.machines[5])
        self.check_gets_work(self.machines[5])

    def restore_servers(self) -> None:
        guide = self.guide("Restore")
        first = min(self.servers, key=lambda each: each.id)
        self.servers = [first]
        self.restore_on(first)
        self.wait(lambda: first.name in self.listed(), "it lists its nodes")
        for node in self.listed().values():
            if node["id"] != first.id:
                remove = guide.quote("zlayerd node remove ID --yes")
                done = first.attempt(remove.replace("ID", str(node["id"])))
                # The server itself removes a node without a singleton, and may be first.
                assert done.returncode == 0 or "there is no node" in done.stderr, done.stderr
        assert list(self.listed()) == [first.name]
        self.settle()
        guide.quote("continue with 101 and 102")
        others = [self.machines[number] for number in (1, 2, 3) if number != first.number]
        for new_id, new in enumerate(others, 101):
            new.id = new_id
            self._add(new)

    def shrink(self) -> None:
        guide = self.guide()
        guide.quote("You can shrink to one server")
        while len(self.servers) > 1:
            removed = self.holder()
            self.other_than(removed).follow(_for(removed, line, 3) for line in guide.commands(1))
            guide.quote("exits with code 5")
            assert removed.wait_exit() == 5
            self._forget(removed)
            self.settle()


class Static(_WithKeysFile):
    mode, heading, hosts = "static", "Static mode", 5

    def _change_lists(self, guide: Section, machines: list[Machine]) -> None:
        for machine in machines:
            self.configure(machine)
            machine.restart()
            machine.run(guide.quote("zlayerd status --wait 30s"))

    def add_a_member(self) -> None:
        guide, new = self.guide(), self.machines[4]
        with self.undisturbed():
            self.servers.append(new)
            self._change_lists(guide, self.servers[:-1])
            self.install(new)
            self.check_status(new)
        self.check_gets_work(new)

    def replace_a_member(self) -> None:
        self.guide().quote("the same id and address and an empty data folder")
        replaced = self.holder()
        replaced.power_off()
        replaced.wipe()
        self.install(replaced)
        self.check_status(replaced)
        self.check_gets_work(replaced)

    def restore_servers(self) -> None:
        first, *others = self.servers
        self.restore_on(first)
        for other in others:
            self.install(other)
            self.check_status(other)

    def shrink(self) -> None:
        guide, removed = self.guide(), self.holder()
        self.server.run(_for(removed, guide.quote("zlayerd node drain 3"), 3))
        removed.stop()
        self.servers.remove(removed)
        self._change_lists(guide, self.servers)

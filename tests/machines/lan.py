"""Machines under systemd-nspawn on one bridge, which reach each other and nothing else."""

import contextlib
import itertools
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.machines.disks import installed_tree, new_wheel
from tests.machines.host import network_namespace
from tests.machines.nspawn import BRIDGE, NspawnMachine

#: What an address has before the machine's number.
IPV4, IPV6 = "10.0.0.", "fd00::"
_MAKE_BRIDGE = f"""
link set lo up
link add {BRIDGE} address 02:00:00:00:00:01 type bridge mcast_snooping 0
address add {IPV4}254/24 dev {BRIDGE}
address add {IPV6}254/64 dev {BRIDGE} nodad
link set {BRIDGE} up
"""


class Lan:
    """Makes machines, numbered from 1. All of them know each as `NAME.test`."""

    def __init__(self, folder: Path, prefix: str, exits: contextlib.ExitStack) -> None:
        self.machines: dict[str, NspawnMachine] = {}
        self._folder, self._exits, self._hosts = folder, exits, folder / "hosts"
        self._addresses = (f"{prefix}{number}" for number in itertools.count(1))

    def add(self, name: str, system: str = "debian-13", wheel: Path | None = None) -> NspawnMachine:
        """Boots a fresh machine that has the package installed, and is not set up."""
        machine = self._make(name, installed_tree(system, wheel or new_wheel()))
        machine.boot()
        return machine

    def clone(self, original: NspawnMachine, name: str) -> NspawnMachine:
        """Copies a machine that is off. The copy is off too, and differs in its address alone."""
        return self._make(name, original.tree, original)

    def renumber(self, machine: NspawnMachine) -> None:
        """Gives a machine an address that none has had, and points its name there."""
        machine.set_address(next(self._addresses))
        lines = [f"{known.address} {name}.test\n" for name, known in self.machines.items()]
        self._hosts.write_text("".join(["127.0.0.1 localhost\n::1 localhost\n", *lines]))
        self._hosts.chmod(0o644)

    def _make(self, name: str, tree: Path, original: NspawnMachine | None = None) -> NspawnMachine:
        assert re.fullmatch("[a-z][a-z0-9-]{0,11}", name), f"{name}: not a host name of 12 at most"
        machine = self.machines[name] = NspawnMachine(self._folder / name, tree, self._hosts)
        self._exits.callback(machine.close)
        machine.make_disk(original)
        self.renumber(machine)
        return machine


@contextlib.contextmanager
def lan(folder: Path, prefix: str = IPV4) -> Iterator[Lan]:
    """A network whose machines end with the block. Their logs stay in the folder.

    Meanwhile, this thread and all that it starts are on that network alone, with the number 254.
    """
    with network_namespace(), contextlib.ExitStack() as exits:
        subprocess.run(["ip", "-batch", "-"], input=_MAKE_BRIDGE, text=True, check=True)
        yield Lan(folder.absolute(), prefix, exits)

"""Boots machines for trying things by hand: `python -m tests.machines debian-12 debian-13`."""

import argparse
import code
import os
import tempfile
from pathlib import Path

from tests.machines.disks import SYSTEMS
from tests.machines.lan import IPV4, IPV6, lan

_HELP = """
m1.shell()  m1.sh("zlayerd doctor")  m1.reboot()  m1.shut_down()  m1.cut_power()  m1.boot()
lan.add("db", "debian-12")  lan.clone(m1, "copy")  lan.renumber(m1)
In another terminal: {folder}/m1/enter [COMMAND]
Ctrl-D ends all machines, and deletes their disks."""


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.machines", description=__doc__)
    parser.add_argument("systems", nargs="+", choices=SYSTEMS, help="one for each machine")
    parser.add_argument("--ipv6", action="store_true", help="give them no IPv4 addresses")
    parser.add_argument("--wheel", type=Path, help="install this instead of the checkout's build")
    asked = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("booting a machine needs root")
    if asked.wheel and not asked.wheel.is_file():
        parser.error(f"--wheel: there is no file {asked.wheel}")
    folder = Path(tempfile.mkdtemp(prefix="machines-"))
    with lan(folder, IPV6 if asked.ipv6 else IPV4) as network:
        for number, system in enumerate(asked.systems, 1):
            machine = network.add(f"m{number}", system, asked.wheel)
            print(machine.name, system, machine.address, flush=True)
        names = {"lan": network, **network.machines}
        code.interact(_HELP.format(folder=folder), local=names, exitmsg=f"The logs are in {folder}")


if __name__ == "__main__":
    main()

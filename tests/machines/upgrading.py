"""Runs `zlayerd upgrade` against booted machines, through their own sshd."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import zipfile
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.harness import ZLAYERD
from tests.machines.disks import FOLDER, NEW_ENVIRONMENT, SYSTEMS
from tests.machines.fleet import Fleet
from tests.machines.machine import Machine
from tests.machines.operating import Operator

SYSTEM = "debian-12"


class Upgrader:
    """An operator whose `ssh` has the machines' key. The folder gets `upgrade.log` and backups."""

    def __init__(self, operator: Operator, machines: Iterable[Machine], folder: Path) -> None:
        self._operator, self.folder = operator, folder
        for machine in machines:
            machine.sh("systemctl unmask ssh; systemctl enable --now ssh")
        options = f"-F none -i {FOLDER / SYSTEMS[SYSTEM] / 'key'} -o LogLevel=ERROR"
        options += (
            f" -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile={folder}/known_hosts"
        )
        (folder / "ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} {options} "$@"\n')
        (folder / "ssh").chmod(0o700)

    def run(
        self, *words: object, code: int = 0, kill_if: Callable[[str], bool] = lambda _: False
    ) -> str:
        """Returns all output. Kills the command and its `ssh` once `kill_if` accepts a line."""
        lines = []
        with (
            self._operator.environment() as env,
            (self.folder / "upgrade.log").open("a", buffering=1) as log,
            subprocess.Popen(
                [*ZLAYERD, "upgrade", *map(str, words)],
                cwd=self.folder,
                env=env | {"PATH": f"{self.folder}:{env['PATH']}", "TMPDIR": str(self.folder)},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                start_new_session=True,
            ) as process,
        ):
            print("$ zlayerd upgrade", *words, file=log)
            try:
                for line in process.stdout:
                    log.write(line)
                    lines.append(line)
                    if kill_if(line):
                        break
                else:
                    process.wait()
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        assert process.returncode == code, "".join(lines)
        return "".join(lines)


def install_by_hand(machine: Machine, wheel: Path) -> None:
    """Follows the guide up to the restart, on a machine that has the last release."""
    machine.write(f"/srv/{wheel.name}", wheel.read_bytes())
    machine.sh(f"/usr/local/bin/python3.15 -m venv {NEW_ENVIRONMENT}")
    machine.sh(f"{NEW_ENVIRONMENT}/bin/pip install --quiet /srv/{wheel.name}")
    machine.sh(f"ln -s /opt/zlayer/bin/python {NEW_ENVIRONMENT}/default-python")
    machine.sh(f"ln -sf {NEW_ENVIRONMENT}/bin/zlayerd /usr/local/bin/")


def patched_wheel(wheel: Path, folder: Path, module: str, code: str) -> Path:
    """Copies a wheel into a new folder, and appends code to one of its modules."""
    folder.mkdir()
    with zipfile.ZipFile(wheel) as source, zipfile.ZipFile(folder / wheel.name, "w") as copy:
        changed = source.getinfo(f"zlayer_native/{module}")
        for entry in source.infolist():
            copy.writestr(entry, source.read(entry) + (code.encode() if entry is changed else b""))
    return folder / wheel.name


def running(fleet: Fleet, wheel: Path) -> set[str]:
    """Returns the names of the machines that report this wheel's version."""
    versions = {name: node["profile"]["version"] for name, node in fleet.operator.nodes().items()}
    names = {fleet.endpoint(server, 3671): server.name for server in fleet.servers}
    for peer in fleet.operator.get("/raft/peers")["items"]:
        versions[names[peer["raft_addr"]]] = peer.get("version")
    return {name for name, version in versions.items() if version == wheel.name.split("-")[1]}


def restarted(output: str) -> list[str]:
    return re.findall(r"(\S+) \S+: restarting", output)

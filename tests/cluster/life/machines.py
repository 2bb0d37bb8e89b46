"""Machines to type commands on. Each has its own network, host name, home folder and `/var/lib`.

A command runs as the manual prints it, except for the network `10.0.0.x` and two folders that can't
be mounted without creating them on the real machine.
"""

import contextlib
import os
import pty
import shutil
import signal
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import httpx
import psutil
import yaml

from tests.builds import TODAY, Build
from tests.cluster.support.namespaces import Network, address
from tests.harness import Process, eventually
from tests.patience import LONG_PATIENCE

#: The exit code of a command that changed nothing, because no leader could be reached.
_NO_LEADER = 6

_BOOT = """
mount --bind "$1/lib" /var/lib && hostname "$2" && cd "$1" || exit
HOME="$1" PATH="$3:$PATH" exec sh -c "exec $4"
"""


class Machine:
    """One host of a network, with at most one daemon."""

    def __init__(self, network: Network, number: int, root: Path) -> None:
        self.number = number
        #: Its id in the cluster, if it is a server.
        self.id = number
        self.name = f"machine-{number}"
        self.home = root / self.name
        self.data = self.home / "lib" / "zlayerd"
        self.daemon: Process | None = None
        #: The command that starts its daemon again.
        self.start_command = ""
        #: What its daemon runs. Other commands always run today's build.
        self.build = TODAY
        self._network = network
        self._log = root / f"{self.name}.log"
        self.wipe()

    def __repr__(self) -> str:
        return self.name

    # --- files --------------------------------------------------------------------------------

    def wipe(self) -> None:
        """Gives it an empty disk."""
        shutil.rmtree(self.home, ignore_errors=True)
        for folder in ("lib", "etc", "backup"):
            (self.home / folder).mkdir(parents=True)

    def path(self, name: str) -> Path:
        return self.home / self._local(name)

    def write(self, name: str, document: dict[str, Any]) -> None:
        self.path(name).write_text(self._local(yaml.safe_dump(document)))

    def copy(self, name: str, to: Machine, new_name: str | None = None) -> None:
        shutil.copy(self.path(name), to.path(new_name or name))

    def print_log(self) -> None:
        if self._log.exists():
            print(f"--- {self._log.name}\n{self._log.read_text()[-4000:]}")

    def _local(self, text: str) -> str:
        text = text.replace("/etc/zlayer/", f"{self.home}/etc/")
        text = text.replace(" /backup/", f" {self.home}/backup/")
        return text.replace("10.0.0.", address(0).removesuffix("0"))

    # --- commands -----------------------------------------------------------------------------

    def _program(self, line: str, build: Build) -> list[str]:
        path = str(Path(build.python[0]).parent)
        boot = ["sh", "-c", _BOOT, "sh", str(self.home), self.name, path]
        program = ["unshare", "--mount", "--uts", *boot, self._local(line)]
        return self._network.program(self.number, program)

    def attempt(self, line: str, piped: str | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a command at a terminal, where any question is answered with yes."""
        keyboard, terminal = pty.openpty()
        try:
            os.write(keyboard, b"y\n")
            done = subprocess.run(
                self._program(line, TODAY),
                stdin=terminal if piped is None else None,
                input=piped,
                capture_output=True,
                text=True,
                timeout=2 * LONG_PATIENCE,
                start_new_session=True,
                check=False,
            )
        finally:
            os.close(keyboard)
            os.close(terminal)
        print(f"{self}# {line}\n{done.stdout}{done.stderr}[exit code {done.returncode}]")
        return done

    def run(self, line: str, piped: str | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a command that must succeed. One that finds no leader is repeated, as it advises."""
        until = time.monotonic() + LONG_PATIENCE
        done = self.attempt(line, piped)
        while done.returncode == _NO_LEADER and time.monotonic() < until:
            done = self.attempt(line, piped)
        assert done.returncode == 0, f"{self}# {line}\n{done.stdout}{done.stderr}"
        return done

    def follow(self, lines: Iterable[str]) -> None:
        """Runs commands in order. A daemon stays in the background."""
        for line in lines:
            if line.startswith(("zlayerd server", "zlayerd worker")):
                self.start(line)
            else:
                self.run(line)

    # --- the daemon ---------------------------------------------------------------------------

    def start(self, line: str | None = None) -> None:
        """Starts the daemon, by default as before, and waits until a server answers."""
        self.start_command = line or self.start_command
        print(f"{self}# {self.start_command} &")
        # In a session of its own, as under a service manager.
        program = ["setsid", *self._program(self.start_command, self.build)]
        daemon = self.daemon = Process([], self._log, program)

        def answers() -> bool:
            assert daemon.popen.poll() is None, daemon.text()[-3000:]
            return self.get("/health") is not None

        if self.start_command.startswith("zlayerd server"):
            eventually(answers, within=LONG_PATIENCE, what=f"{self} answers")

    def wait_exit(self) -> int:
        """Returns the daemon's exit code."""
        assert self.daemon is not None
        code = self.daemon.wait(LONG_PATIENCE)
        self.daemon.close()
        self.daemon = None
        return code

    def stop(self, number: signal.Signals = signal.SIGTERM) -> None:
        assert self.daemon is not None
        print(f"{self}: {number.name}")
        self.daemon.signal(number)
        self.wait_exit()

    def restart(self) -> None:
        """Starts today's build in place of the daemon; the replicas keep running."""
        self.stop(signal.SIGUSR2)
        self.build = TODAY
        self.start()

    def power_off(self) -> None:
        """Kills the daemon, the guard and the replicas."""
        if self.daemon is not None:
            print(f"{self}: power off")
            self.daemon.close()
            self.daemon = None

        def is_off() -> bool:
            processes = self._network.processes(self.number)
            for pid in processes:
                with contextlib.suppress(psutil.NoSuchProcess):
                    psutil.Process(pid).kill()
            return not processes

        eventually(is_off, within=LONG_PATIENCE, what=f"{self} is off")

    def get(self, path: str) -> Any:
        """What the server's API answers on its loopback; None if it gives no good answer."""
        transport = self._network.transport(self.number)
        with contextlib.suppress(httpx.HTTPError, FileNotFoundError):
            secret = (self.data / "admin.token").read_text().strip()
            headers = {"Authorization": f"Bearer {secret}"}
            with httpx.Client(transport=transport, headers=headers, timeout=30) as client:
                return client.get(f"http://127.0.0.1:3669{path}").raise_for_status().json()
        return None

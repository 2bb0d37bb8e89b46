"""What a host of a test's network loses when its power is cut."""

import contextlib
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

import psutil

from tests.cluster.support.namespaces import Network
from tests.harness import eventually
from tests.patience import PATIENCE

#: The default of `services.network.range` overlaps the addresses of the hosts.
RANGE = "10.77.0.0/16"
_SCRIPT = """
mount -t tmpfs -o mode=755 none /run
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
echo 0 >/proc/sys/net/ipv4/ip_forward
echo 0 >/proc/sys/net/ipv4/conf/eth0/forwarding
echo up
exec cat
"""


class Boot:
    """A mount namespace on a host, with a new boot id and an empty `/run`.

    It outlives the daemons in it, so a restarted one finds the namespaces of its replicas.

    Args:
        mounts: by a path of this machine, the file or folder that the host has there.
    """

    def __init__(self, network: Network, host: int, mounts: Mapping[str, Path]) -> None:
        self._network, self._host = network, host
        binds = [shlex.join(["mount", "--bind", str(mounts[path]), path]) for path in mounts]
        command = ["unshare", "--mount", "sh", "-ec", "\n".join([*binds, _SCRIPT])]
        with network.inside(host):
            self._holder = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
            )
        assert self._holder.stdout.readline() == b"up\n"
        #: Its files, as seen from outside.
        self.root = Path(f"/proc/{self._holder.pid}/root")

    def program(self, program: Sequence[str]) -> list[str]:
        """The program as a process of the host, which starts in `/`."""
        return ["nsenter", f"--target={self._holder.pid}", "--mount", "--net", *program]

    def sh(self, script: str) -> str:
        """The output of a script that succeeds."""
        command = self.program(["sh", "-ec", script])
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{script}: {done.stderr}"
        return done.stdout

    def processes(self) -> set[psutil.Process]:
        """The living processes of the host, also those in the namespaces of replicas."""
        found, mounts = set(), self.root.with_name("ns") / "mnt"
        for process in psutil.process_iter():
            with contextlib.suppress(OSError, psutil.NoSuchProcess):
                if process.pid != self._holder.pid and mounts.samefile(
                    f"/proc/{process.pid}/ns/mnt"
                ):
                    found |= {process, *process.children(recursive=True)}
        return found

    def names(self) -> list[str]:
        """The names of its processes."""
        found = []
        for process in self.processes():
            with contextlib.suppress(psutil.NoSuchProcess):
                found.append(process.name())
        return found

    def leftovers(self) -> list[str]:
        """All that private networks have on the host: namespaces, links, rules and the like."""
        lines = self.sh("ip -o link; ip route; nft list ruleset").splitlines()
        folders = ("netns", "zlayer-network", "wireguard")
        return [
            *(line for line in lines if " lo: " not in line and " eth0" not in line),
            *(str(path) for name in folders for path in (self.root / "run" / name).glob("*")),
            *(name for name in self.names() if name.startswith(("wireguard", "zlayer-resolver"))),
            *(command for command in self._commands() if "forwarding_watcher" in command),
        ]

    def _commands(self) -> list[str]:
        found = []
        for process in self.processes():
            with contextlib.suppress(psutil.NoSuchProcess):
                found.append(" ".join(process.cmdline()))
        return found

    def power_off(self) -> None:
        """Kills its processes, and takes away their namespaces, links and rules."""
        if self._holder.returncode is not None:
            return

        def is_off() -> bool:
            processes = self.processes()
            for end in (psutil.Process.suspend, psutil.Process.kill):  # None gets to tidy up.
                for process in processes:
                    with contextlib.suppress(psutil.NoSuchProcess):
                        end(process)
            return not processes

        def has_no_link() -> bool:
            with self._network.inside(self._host):
                return psutil.net_if_addrs().keys() == {"lo", "eth0"}

        eventually(is_off, within=PATIENCE, what=f"host {self._host} is off")
        self.sh("nft flush ruleset")
        self._holder.communicate()
        eventually(has_no_link, within=PATIENCE, what="the kernel removes the namespaces")

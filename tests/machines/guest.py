"""A Debian machine in QEMU. It reaches the other guest, and nothing else but forwarded ports."""

import contextlib
import os
import shlex
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from tests.harness import eventually
from tests.machines.disks import FOLDER, SYSTEMS, disk
from tests.machines.machine import WITH_PARENT, Machine
from tests.ports import free_port

#: Seconds for any one thing to happen. Under emulation, a start of Python takes half a minute.
PATIENCE = 1200.0
#: An emulated machine on a busy host can't keep systemd's deadlines for a start and the watchdog.
_LONG_DEADLINES = "[Service]\nTimeoutStartSec=20min\nWatchdogSec=0\n"
#: Options of the kernel that save emulated work. Code at the same address is translated only once.
_FOR_SPEED = "mitigations=off norandmaps nokaslr init_on_alloc=0 cryptomgr.notests no_timer_check"
#: The ports of a guest's loopback that the host can reach: the HTTP API and PostgreSQL.
_FORWARDED = (3669, 5432)


def _has_kvm() -> bool:
    """Some virtual machines have the device without the processor's support, and a guest hangs."""
    flags = Path("/proc/cpuinfo").read_text().split()
    return os.access("/dev/kvm", os.R_OK | os.W_OK) and ("vmx" in flags or "svm" in flags)


class Guest(Machine):
    """One machine, at 10.0.0.`number`, whose disk keeps its changes until the test ends.

    Args:
        cable: the host's UDP ports for this end and the other end of the link between two guests.
    """

    patience, poll_interval = PATIENCE, 3.0

    def __init__(
        self,
        folder: Path,
        system: str,
        wheel: Path,
        number: int = 1,
        cable: tuple[int, int] | None = None,
    ) -> None:
        self.name, self.address = system, f"10.0.0.{number}"
        self.folder, self._number = folder, number
        self._cable = cable or (free_port(), free_port())
        self._image, self._built = disk(system, wheel), FOLDER / SYSTEMS[system]
        #: The host's port for each of the guest's.
        self.ports = {port: free_port() for port in (22, *_FORWARDED)}
        self._qemu: subprocess.Popen[bytes] | None = None
        self._link: subprocess.Popen[bytes] | None = None
        self._sockets = tempfile.TemporaryDirectory(prefix="guest-")  # A socket's path is short.
        self._socket = Path(self._sockets.name, "ssh")
        folder.mkdir()
        overlay = ["-f", "qcow2", "-F", "raw", "-b", self._image, folder / "disk"]
        subprocess.run(["qemu-img", "create", "-q", *overlay], check=True)

    def power_on(self) -> None:
        """Starts the machine, and does not wait."""
        own, other = (f"127.0.0.1:{port}" for port in self._cable)
        mac = f"52:54:00:00:00:0{self._number}"
        boot = (
            f"console=ttyS0 quiet panic=-1 net.ifnames=0 {_FOR_SPEED}"
            f" systemd.default_timeout_start_sec=1200 systemd.hostname={self.name}"
            f" guest={self._number}"
        )
        command = [
            *(*WITH_PARENT, "qemu-system-x86_64", "-nodefaults", "-display", "none", "-no-reboot"),
            *(("-accel", "kvm", "-cpu", "host") if _has_kvm() else ("-accel", "tcg")),
            *(() if _has_kvm() else ("-cpu", "Nehalem")),
            *("-m", "1536", "-serial", "stdio", "-device", "virtio-rng-pci", "-append", boot),
            *("-kernel", self._built / "kernel"),
            *("-initrd", self._built / "initrd"),
            # `writeback` honours flushes; `unsafe` would not.
            *("-drive", f"file={self.folder / 'disk'},if=virtio,cache=writeback"),
            "-netdev",
            "user,id=ssh,restrict=on,ipv6=off,net=192.168.76.0/24,"
            f"hostfwd=tcp:127.0.0.1:{self.ports[22]}-:22",
            *("-device", "virtio-net-pci,netdev=ssh,romfile="),
            *("-netdev", f"socket,id=cable,udp={other},localaddr={own}"),
            *("-device", f"virtio-net-pci,netdev=cable,romfile=,mac={mac}"),
        ]
        with (self.folder / "console.log").open("ab") as log:
            self._qemu = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait_up(self) -> None:
        """Waits for ssh, and opens the one connection that carries all commands and ports."""
        forwards = [f"-L127.0.0.1:{self.ports[one]}:127.0.0.1:{one}" for one in _FORWARDED]
        command = [*WITH_PARENT, *self._ssh("-M", "-N", "-oExitOnForwardFailure=yes", *forwards)]

        def is_connected() -> bool:
            assert self._is_on(), self._console()
            if self._link is None or self._link.poll() is not None:
                time.sleep(2)  # Each refused attempt costs the booting machine time.
                with (self.folder / "ssh.log").open("ab") as log:
                    self._link = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=log)
            return self._socket.exists()

        eventually(is_connected, within=PATIENCE, what=self._console)

    def _ssh(self, *options: str) -> list[str]:
        return [
            *("ssh", "-F", "/dev/null", "-i", str(self._built / "key")),
            *("-oBatchMode=yes", "-oIdentitiesOnly=yes", "-oLogLevel=ERROR", "-oConnectTimeout=60"),
            *("-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null"),
            *("-oKexAlgorithms=curve25519-sha256", "-S", str(self._socket), *options),
            *("-p", str(self.ports[22]), "root@127.0.0.1"),
        ]

    def _is_on(self) -> bool:
        return self._qemu is not None and self._qemu.poll() is None

    def command(self, script: str) -> list[str]:
        return [*self._ssh(), f"sh -ec {shlex.quote(script)}"]

    def loopback(self, port: int) -> contextlib.AbstractContextManager[int]:
        return contextlib.nullcontext(self.ports[port])

    def prepare(self) -> None:
        """Waits for the first boot, and gives the daemons' units time for emulation."""
        self.wait_up()
        if not _has_kvm():
            self.write("/etc/systemd/system/service.d/emulated.conf", _LONG_DEADLINES)

    def cut_power(self) -> None:
        """Ends the machine at once, with all that it has not sent to its disk."""
        for process in (self._qemu, self._link):
            if process is not None:
                process.kill()
                process.wait()
        self._socket.unlink(missing_ok=True)

    def close(self) -> None:
        """Keeps the journal in `journal.log`, and ends the machine."""
        try:
            if self._is_on() and self._socket.exists():
                self._keep_journal()
        finally:
            self.cut_power()
            self._sockets.cleanup()
            (self.folder / "disk").unlink()


@contextlib.contextmanager
def guests(folder: Path, wheel: Path, *systems: str) -> Iterator[list[Guest]]:
    """One or two fresh machines, which end with the block. Their logs stay in the folder."""
    ends = (free_port(), free_port())
    with contextlib.ExitStack() as stack:
        made = []
        for number, system in enumerate(systems, 1):
            cable = ends if number == 1 else (ends[1], ends[0])
            guest = Guest(folder / system, system, wheel, number, cable)
            made.append(stack.enter_context(contextlib.closing(guest)))
            guest.power_on()
        for guest in made:
            guest.prepare()
        yield made

"""A Debian machine under systemd-nspawn: it has its own systemd, and the host's kernel."""

import contextlib
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psutil

from tests.machines.host import make_cgroup, network_namespace, remove_cgroup
from tests.machines.machine import WITH_PARENT, Machine

BRIDGE = "br0"
#: Runs in the machine's folder, and in namespaces that end with it. /var is a file system of its
#: own, so that it can hold overlays, and can be filled.
_BOOT = f"""
mount -t tmpfs none /run
mount -t sysfs none /sys
mount -t cgroup2 none /sys/fs/cgroup
mkdir /run/root /run/var
mount -t overlay none -o "lowerdir=$TREE,upperdir=disk/changes,workdir=disk/work" /run/root
mount -o loop,noinit_itable disk/var /run/var
SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn --quiet --boot --directory=/run/root \\
  --machine="$NAME" --register=no --keep-unit --network-bridge={BRIDGE} --resolv-conf=off \\
  --link-journal=no --console=read-only --system-call-filter='@keyring bpf' \\
  --bind=/run/var:/var --bind-ro="$HOSTS:/etc/hosts"
"""
_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_NETWORK_FILE = "/etc/systemd/network/10-lan.network"
#: The differences from the tree, which is made for QEMU. An empty unit is masked.
_FILES = {
    "/etc/fstab": "",
    "/etc/systemd/system/ssh.service": "",
    "/etc/systemd/system/console-getty.service": "",
    "/etc/systemd/system/systemd-networkd-wait-online.service.d/short.conf": (
        "[Service]\nTimeoutStartSec=5\n"
    ),
}


class NspawnMachine(Machine):
    """A machine of a `Lan`, which makes and ends it. Its network card is `host0`."""

    patience, poll_interval = 120.0, 0.5

    def __init__(self, folder: Path, tree: Path, hosts: Path) -> None:
        self.name, self.address, self.folder, self.tree = folder.name, "", folder, tree
        #: The bridge's end of its cable, for `ip`, `tc` and `nft`. It exists while it is on.
        self.cable = f"vb-{self.name}"
        self._hosts, self._disk = hosts, folder / "disk"
        self._running: tuple[subprocess.Popen[bytes], Path] | None = None
        self._systemd: int | None = None
        folder.mkdir()

    def make_disk(self, original: NspawnMachine | None = None) -> None:
        """Makes a fresh disk, or a copy of that of a machine that is off."""
        if original is not None:
            assert not original.is_on, f"shut {original.name} down first"
            subprocess.run(["cp", "--archive", original._disk, self._disk], check=True)
            return
        (self._disk / "work").mkdir(parents=True)
        for path, text in {**_FILES, "/etc/hostname": f"{self.name}\n"}.items():
            self._put(path, text)
        options = ["-q", "-m", "0", "-E", "lazy_journal_init=1", "-d", self.tree / "var"]
        command = ["mkfs.ext4", *options, self._disk / "var", "8G"]
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True)

    def _put(self, path: str, text: str) -> None:
        """Writes a file outside /var while the machine is off."""
        command = ["install", "-D", "-m", "644", "/dev/stdin", f"{self._disk}/changes{path}"]
        subprocess.run(command, input=text, text=True, check=True)

    def set_address(self, address: str) -> None:
        """Gives it this IP address alone, now and at later boots; none if it is empty."""
        self.address = address
        text = "[Match]\nName=host0\n[Network]\nLinkLocalAddressing=no\nIPv6AcceptRA=no\n"
        if address:
            text += f"Address={address}/{64 if ':' in address else 24}\n"
        if self.is_on:
            self.write(_NETWORK_FILE, text)
            self.sh("ip address flush dev host0; systemctl restart systemd-networkd")
            self._wait_for_address()
        else:
            self._put(_NETWORK_FILE, text)

    def _wait_for_address(self) -> None:
        listing = "ip -brief address show dev host0 -tentative"
        self.until(lambda: self.address in self.sh(listing), lambda: self.sh("networkctl status"))

    @property
    def is_on(self) -> bool:
        return self._running is not None and self._running[0].poll() is None

    def power_on(self) -> None:
        """Starts the machine, and does not wait. It ends with the calling thread at the latest."""
        assert not self.is_on, f"{self.name} is on"
        self.cut_power()  # It may have shut itself down.
        cgroup = make_cgroup()
        command = [
            *(*WITH_PARENT, "sh", "-ec", 'echo 0 > "$0/cgroup.procs"; exec "$@"', str(cgroup)),
            *("unshare", "--cgroup", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", _BOOT),
        ]
        env = {"PATH": _PATH, "NAME": self.name, "TREE": str(self.tree), "HOSTS": str(self._hosts)}
        with (self.folder / "console.log").open("ab") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            process = subprocess.Popen(
                command, cwd=self.folder, env=env, start_new_session=True, **streams
            )
        self._running = process, cgroup

    def wait_up(self) -> None:
        """Waits until it takes commands and has its address, but not for its services."""
        self._systemd = self.until(self._find_systemd, self._console)
        is_up = "systemctl is-active --quiet systemd-user-sessions"
        self.until(lambda: self.run(is_up).returncode == 0, self._console)
        self._wait_for_address()
        enter = self.folder / "enter"
        enter.write_text(f'#!/bin/sh\nexec {shlex.join(self._entering())} "${{@:-bash}}"\n')
        enter.chmod(0o700)

    def _find_systemd(self) -> int | None:
        assert self._running is not None
        assert self.is_on, self._console()
        for child in psutil.Process(self._running[0].pid).children(recursive=True):
            with contextlib.suppress(psutil.NoSuchProcess):
                if child.name() == "systemd":
                    return child.pid
        return None

    def boot(self) -> None:
        self.power_on()
        self.wait_up()

    def _entering(self) -> list[str]:
        assert self.is_on, f"{self.name} is off"
        env = ["env", "-i", f"PATH={_PATH}", "HOME=/root", "LANG=C.UTF-8"]
        return ["nsenter", f"--target={self._systemd}", "--all", *env, "env", "--chdir=/root"]

    def command(self, script: str) -> list[str]:
        return [*self._entering(), "sh", "-ec", f"umask 022\n{script}"]

    def shell(self) -> None:
        """Opens root's shell on this terminal."""
        subprocess.run([*self._entering(), "TERM=xterm", "bash"], check=False)

    @contextlib.contextmanager
    def loopback(self, port: int) -> Iterator[int]:
        try:
            namespace = Path(f"/proc/{self._systemd}/ns/net").open("rb")  # noqa: SIM115
        except OSError as error:
            raise ConnectionError(f"{self.name} is off") from error
        with namespace, network_namespace(namespace.fileno()):
            yield port

    def shut_down(self) -> None:
        """Has systemd stop all units, and waits until the machine is off."""
        self._keep_journal()
        self.run("systemctl start --no-block --job-mode=replace-irreversibly poweroff.target")
        self.until(lambda: not self.is_on, self._console)
        self.cut_power()

    def reboot(self) -> None:
        self.shut_down()
        self.boot()

    def cut_power(self) -> None:
        """Kills all its processes. Unlike in QEMU, what they have not synced is kept."""
        if self._running is None:
            return
        (process, cgroup), self._running, self._systemd = self._running, None, None
        (self.folder / "enter").unlink(missing_ok=True)
        # First, or the kernel would close the connections in good order.
        subprocess.run(["ip", "link", "delete", self.cable], capture_output=True, check=False)
        process.kill()
        process.wait()
        remove_cgroup(cgroup)

    def close(self) -> None:
        """Keeps the journal in `journal.log`, ends the machine, and deletes its disk."""
        try:
            if self.is_on and self._systemd is not None:
                self._keep_journal()
        finally:
            self.cut_power()
            shutil.rmtree(self._disk, ignore_errors=True)

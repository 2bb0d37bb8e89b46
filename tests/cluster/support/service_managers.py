"""Managers that run the service of a unit: systemd itself, and a stand-in with its rules."""

import contextlib
import os
import select
import shlex
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Protocol

import psutil
import pytest

from tests.folders import matching
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.systemd_units import service_settings


class Manager(Protocol):
    """Runs one service, and that of its replicas' guard if it has a unit."""

    def start(self) -> None:
        """Starts the daemon and waits until it is ready."""

    def restart(self) -> None: ...

    def stop(self) -> None: ...

    def close(self) -> None:
        """Ends the manager, whatever state the service is in."""


class StandIn:
    """Starts and ends a daemon by the rules of systemd.service(5) and systemd.kill(5)."""

    def __init__(self, unit: str, folder: Path, guard: str | None = None) -> None:
        self._settings = service_settings(unit)
        self._guard = None if guard is None else service_settings(guard)
        self._guard_group = None if guard is None else _new_cgroup()
        self._folder = folder
        # Its name is in the environment of the daemon and of what that leaves behind.
        self._name = f"zlayer-{folder}"
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(f"\0{self._name}")
        self._socket.settimeout(PATIENCE)
        self._main: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._start_guard()
        credentials = self._folder / "credentials"
        credentials.mkdir(exist_ok=True)
        if "LoadCredential" in self._settings:
            name, _, source = self._settings["LoadCredential"].partition(":")
            (credentials / name).write_bytes(Path(source).read_bytes())
        command = self._settings["ExecStart"].replace("${CREDENTIALS_DIRECTORY}", str(credentials))
        env = {**os.environ, "NOTIFY_SOCKET": f"@{self._name}"}
        with (self._folder / "daemon.log").open("ab") as log:
            self._main = subprocess.Popen(shlex.split(command), env=env, stdout=log, stderr=log)
        while not self._socket.recv(8192).startswith(b"READY=1"):
            assert self._main.poll() is None, (self._folder / "daemon.log").read_text()

    def _start_guard(self) -> None:
        """Does what systemd 254 does for a unit that the daemon's wants, unless it is running."""
        if self._guard is None or self._guard_group is None:
            return
        group = self._guard_group / self._guard["DelegateSubgroup"]
        if group.exists() and (group / "cgroup.procs").read_text():
            return
        group.mkdir(exist_ok=True)
        os.setxattr(self._guard_group, "user.delegate", b"1")
        command = [*_ENTER, str(group), *shlex.split(self._guard["ExecStart"])]
        subprocess.run(command, check=True, timeout=PATIENCE)

    def restart(self) -> None:
        self._end(self._settings.get("RestartKillSignal") or self._stop_signal)
        self.start()

    def stop(self) -> None:
        self._end(self._stop_signal)

    @property
    def _stop_signal(self) -> str:
        return self._settings.get("KillSignal", "SIGTERM")

    def _end(self, name: str) -> None:
        assert self._main is not None
        self._main.send_signal(signal.Signals[name])
        try:
            self._main.wait(float(self._settings["TimeoutStopSec"]))
        except subprocess.TimeoutExpired:
            self._main.kill()
            self._main.wait()
        if self._settings.get("KillMode") != "process":
            for process in self._members():
                process.kill()
        while select.select([self._socket], [], [], 0)[0]:
            self._socket.recv(8192)  # The next start must not take this process's READY=1.

    def _members(self) -> Iterator[psutil.Process]:
        """What systemd would find in the service's control group."""
        for process in psutil.process_iter():
            with contextlib.suppress(psutil.Error):
                if process.environ().get("NOTIFY_SOCKET") == f"@{self._name}":
                    yield from process.children(recursive=True)
                    yield process

    def close(self) -> None:
        if self._main is not None and self._main.poll() is None:
            self._main.kill()
            self._main.wait()
        self._socket.close()
        if self._guard_group is not None:
            (self._guard_group / "cgroup.kill").write_text("1")
            _remove_cgroup(self._guard_group)


#: Makes a machine of its own, as far as systemd is concerned, around the service.
_BOOT = """
set -e
mount --make-rprivate /  # Nothing here is seen outside;
mount --make-rshared /   # and what systemd mounts is seen by its services.
mount -t tmpfs tmpfs /run
mkdir -p /run/systemd/system
umount --recursive /sys/fs/cgroup  # Processes would find the outer groups, which are not theirs.
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t proc proc /proc
mount --bind /proc/sys /proc/sys
mount -o remount,ro,bind /proc/sys
exec env -i PATH="$PATH" container=test SYSTEMD_UNIT_PATH="$1" \\
  /lib/systemd/systemd --system --unit=test.target --log-target=null --show-status=no
"""
#: Runs a command in the control group that is named before it.
_ENTER = ["sh", "-c", 'echo $$ > "$0/cgroup.procs"; exec "$@"']
_NAMESPACES = ["--pid", "--mount", "--uts", "--ipc", "--cgroup"]
_UNSHARE = ["unshare", "--fork", "--kill-child", *_NAMESPACES]
#: As the units are installed: the guard's names the daemon's.
_UNIT, _GUARD_UNIT = "zlayerd-worker.service", "zlayerd-worker-guard.service"


class Systemd:
    """A systemd of its own in new namespaces; the network is the machine's."""

    def __init__(self, unit: str, folder: Path, guard: str | None = None) -> None:
        units = folder / "units"
        (units / "service.d").mkdir(parents=True)
        (units / "test.target").write_text("[Unit]\nDefaultDependencies=no\n")
        (units / _UNIT).write_text(unit)
        if guard is not None:
            (units / _GUARD_UNIT).write_text(guard)
            # As `systemctl enable` does.
            wants = units / f"{guard.partition('WantedBy=')[2].strip()}.wants"
            wants.mkdir()
            (wants / _GUARD_UNIT).symlink_to(units / _GUARD_UNIT)
        (units / "service.d" / "test.conf").write_text(
            "[Unit]\nDefaultDependencies=no\n[Service]\n"
            f"Environment=PYTHONPATH={os.environ.get('PYTHONPATH', '')}\n"
            f"StandardOutput=append:{folder}/daemon.log\n"
        )
        self._log, self._said = folder / "daemon.log", folder / "boot.log"
        self._cgroup = _new_cgroup()
        with self._said.open("wb") as said:
            self._outer = subprocess.Popen(
                [*_ENTER, str(self._cgroup), *_UNSHARE, "sh", "-c", _BOOT, "boot", str(units)],
                stdin=subprocess.DEVNULL,
                stdout=said,
                stderr=said,
            )
        try:
            eventually(self._is_up, within=PATIENCE, what="systemd answers")
        except BaseException:
            self.close()
            raise

    def _is_up(self) -> bool:
        if self._outer.poll() is not None:
            pytest.skip(f"systemd can't run in namespaces here: {self._said.read_text()}")
        return bool(self._inner()) and self._systemctl("is-active", "test.target").returncode == 0

    def _inner(self) -> list[psutil.Process]:
        return psutil.Process(self._outer.pid).children()

    def _systemctl(self, *args: str) -> subprocess.CompletedProcess[str]:
        (init,) = self._inner()
        enter = ["nsenter", f"--target={init.pid}", *_NAMESPACES]
        return subprocess.run(
            [*enter, "env", "-i", f"PATH={os.environ['PATH']}", "systemctl", *args],
            capture_output=True,
            text=True,
            check=False,
            timeout=3 * PATIENCE,
        )

    def _do(self, verb: str) -> None:
        done = self._systemctl(verb, _UNIT)
        assert done.returncode == 0, (done, self._log.read_text() if self._log.exists() else "")

    def start(self) -> None:
        self._do("start")

    def reload(self) -> None:
        self._do("reload")

    def restart(self) -> None:
        self._do("restart")

    def stop(self) -> None:
        self._do("stop")

    def close(self) -> None:
        self._outer.kill()  # systemd is killed with it, and the kernel ends its namespace.
        self._outer.wait()
        _remove_cgroup(self._cgroup)


def _new_cgroup() -> Path:
    """A control group for systemd to begin in, or for a unit."""
    found = [
        part.mountpoint for part in psutil.disk_partitions(all=True) if part.fstype == "cgroup2"
    ]
    if os.geteuid() != 0 or not found:
        pytest.skip("systemd needs root and control groups of version 2 here")
    path = Path(found[0]) / f"zlayer-test-{os.getpid()}-{time.monotonic_ns()}"
    try:
        path.mkdir()
    except OSError as error:
        pytest.skip(f"systemd can't have a control group here: {error}")
    return path


def _remove_cgroup(path: Path) -> None:
    """Remove a control group with those in it, once their processes are gone."""
    for folder in sorted([*matching(path, "**/*/"), path], reverse=True):
        eventually(
            lambda folder=folder: _removed(folder), within=PATIENCE, what=f"{folder} is empty"
        )


def _removed(folder: Path) -> bool:
    with contextlib.suppress(OSError):
        folder.rmdir()
    return not folder.exists()

"""The steps of an upgrade on one machine: `check`, `install`, `restart`, `unit_state` and `log`.

The system's `python3` runs this file, so that it works even if the installed package is broken. It
must therefore use only the standard library of Python 3.9. The sender appends a call of `main`.
"""

from __future__ import annotations

import base64
import contextlib
import fcntl
import json
import os
import platform
import re
import signal
import subprocess
import sys
import tempfile
import time
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TypedDict

_LOCK = Path("/run/zlayerd-upgrade.lock")
_UNITS = {"server": "zlayerd", "worker": "zlayerd-worker"}
_LOG_LINES, _OUTPUT_CHARACTERS_MAX = 30, 8000
#: The exit code of a daemon that the cluster does not admit.
_NOT_ADMITTED = "5"
_PRINT_PACKAGES_FOLDER = "import sysconfig; print(sysconfig.get_path('platlib'))"


class WheelFile(TypedDict):
    """A wheel's file name and contents."""

    name: str
    base64: str


class Description(TypedDict):
    """What `probe.py` prints."""

    cluster_id: str
    node_id: int
    levels: list[int]
    keeps_replicas: bool


class CheckResult(TypedDict):
    """The result of `check`; see `machines.Findings`."""

    levels: list[int]
    keeps_replicas: bool
    has_wheel: bool
    runs_wheel: bool
    is_stopped: bool
    restarts: int


class InstallResult(TypedDict):
    """The result of `install`."""

    runs_wheel: bool


class UnitResult(TypedDict):
    """The result of `restart` and of `unit_state`."""

    is_active: bool
    restarts: int


class LogResult(TypedDict):
    """The result of the upgrade step `log`."""

    output: str


class Failure(TypedDict):
    """The result of any step that has failed."""

    error: str
    output: str
    is_applicable: bool


class StepFailed(Exception):
    """A step has failed. `output` is that of the program that failed."""

    def __init__(self, message: str, output: str = "") -> None:
        super().__init__(message)
        self.output = output


class NotApplicable(StepFailed):
    """This wheel can't be used to upgrade the requested daemon here, although nothing is broken."""


class Installation:
    """A daemon's systemd unit, and the Python environment that the unit starts."""

    def __init__(self, role: str) -> None:
        self._role, self._unit = role, _UNITS[role]
        program = re.search(r"path=(.+?) ;", self._property("ExecStart"))
        if program is None:
            raise NotApplicable(f"the machine has no unit {self._unit}.service")
        self._python = _interpreter_of(Path(program[1]))
        printed = _run("Python does not start", self._python, "-Ic", _PRINT_PACKAGES_FOLDER)
        self._packages = Path(printed.strip())

    def check(self, wheel: WheelFile, probe: str, cluster_id: str, node_id: int) -> CheckResult:
        """Install the wheel into a temporary folder, and run `probe` against that installation."""
        if not wheel["name"].endswith(f"_{platform.machine()}.whl"):
            raise NotApplicable(f"the machine needs a wheel for {platform.machine()}")
        with self._received(wheel) as file:
            trial = str(file.with_name("trial"))
            self._pip("--no-deps", "--no-compile", "--target", trial, *self._requirements(file))
            script = Path(trial, "probe.py")  # Python imports from a script's own folder first.
            script.write_text(probe, encoding="utf-8")
            command = self._python, "-BEs", str(script), self._role
            found: Description = json.loads(
                _run(f"the wheel can't run this {self._role}", *command)
            )
            has_wheel = self._has(file)
        identity = found["cluster_id"], found["node_id"]
        if identity != (cluster_id, node_id):
            raise NotApplicable(
                f"the command reached {self._role} {identity[1]} of cluster {identity[0]} instead"
            )
        return {
            "levels": found["levels"],
            "keeps_replicas": found["keeps_replicas"],
            "has_wheel": has_wheel,
            "runs_wheel": has_wheel and self._runs_installed_package(),
            "is_stopped": self._property("ActiveState") == "inactive"
            or self._property("ExecMainStatus") == _NOT_ADMITTED,
            "restarts": self.unit_state()["restarts"],
        }

    def install(self, wheel: WheelFile) -> InstallResult:
        """Install the wheel, unless it is installed already. The daemon keeps running."""
        with self._received(wheel) as file:
            if not self._has(file):
                self._pip("--no-deps", "--force-reinstall", *self._requirements(file))
                _run("the package can't be synced to disk", "sync", "-f", str(self._packages))
        return {"runs_wheel": self._runs_installed_package()}

    def restart(self, keeps_replicas: bool) -> UnitResult:
        """Restart the daemon. Unlike a restart, a stop also ends the replicas and their guard."""
        try:
            if not keeps_replicas:
                _run(f"{self._unit} did not stop", "systemctl", "stop", self._unit)
                # A daemon that has crashed leaves its guard running. The pattern may match nothing.
                _run("the guard did not stop", "systemctl", "stop", f"{self._unit}-guard.*")
                # So does it leave resolvers and other helpers, which an older daemon may not know.
                with contextlib.suppress(StepFailed):  # There are none.
                    _run("no helper was stopped", "systemctl", "kill", self._unit)
            _run(f"{self._unit} did not start", "systemctl", "restart", self._unit)
        except StepFailed as error:
            raise StepFailed(str(error), self.log()["output"] or error.output) from None
        return self.unit_state()

    def unit_state(self) -> UnitResult:
        """Return how often systemd has restarted the daemon, and whether it is running."""
        return {
            "is_active": self._property("ActiveState") in ("active", "reloading"),
            "restarts": int(self._property("NRestarts") or 0),
        }

    def log(self) -> LogResult:
        """Return the end of the daemon's journal, from its last orderly stop at the earliest."""
        options = f"--unit={self._unit}", f"--lines={_LOG_LINES}", "--output=cat", "--quiet"
        journal = _run("the journal can't be read", "journalctl", *options)
        journal = journal[journal.rfind("\nStopping ") + 1 :]
        return {"output": journal[-_OUTPUT_CHARACTERS_MAX:]}

    def _property(self, name: str) -> str:
        command = "systemctl", "show", "--value", f"--property={name}", self._unit
        try:
            return _run("systemd does not answer", *command).strip()
        except StepFailed as error:
            raise NotApplicable(str(error), error.output) from None

    @contextlib.contextmanager
    def _received(self, wheel: WheelFile) -> Iterator[Path]:
        # On the installation's own disk, so that `check` fails if that is full or read-only.
        try:
            with tempfile.TemporaryDirectory(prefix=".upgrade-", dir=self._packages) as folder:  # noqa: TID251 - only root can enter it
                file = Path(folder, wheel["name"])
                file.write_bytes(base64.b64decode(wheel["base64"]))
                yield file
        except OSError as error:
            raise StepFailed(f"can't write to {self._packages}: {error.strerror}") from None

    def _pip(self, *arguments: str) -> str:
        options = "--quiet", "--no-input", "--disable-pip-version-check"
        command = self._python, "-Im", "pip", "install", *options, *arguments
        return _run("pip can't install the wheel", *command)

    def _requirements(self, wheel: Path) -> list[str]:
        """Return the wheel, and those of its dependencies that are missing or do not match."""
        if not (self._packages / "typer").exists():  # A minimal installation for a worker.
            return [str(wheel)]
        report = json.loads(self._pip("--dry-run", "--report", "-", str(wheel)))
        needed = (item["metadata"] for item in report["install"] if not item["requested"])
        return [str(wheel), *(f"{package['name']}=={package['version']}" for package in needed)]

    def _has(self, wheel: Path) -> bool:
        """Compare the files themselves, since two different builds can have the same version."""
        with zipfile.ZipFile(wheel) as archive:
            names = (name for name in archive.namelist() if not name.endswith(("/", "/RECORD")))
            return all(
                (file := self._packages / name).is_file()
                and file.read_bytes() == archive.read(name)
                for name in names
            )

    def _runs_installed_package(self) -> bool:
        """Whether the daemon is running, and was started after the package was installed."""
        uptime = time.monotonic() - int(self._property("ExecMainStartTimestampMonotonic")) / 1e6
        package_age = time.time() - (self._packages / "zlayer_native/__init__.py").stat().st_mtime
        return self._property("ActiveState") == "active" and uptime < package_age


def _interpreter_of(program: Path) -> str:
    """Return the Python of a unit's program, which is either `zlayerd` or Python itself."""
    if program.name.startswith("python"):
        return str(program)
    python = program.resolve().with_name("python")
    if program.name != "zlayerd" or not python.exists():
        raise NotApplicable(f"{program} is not the zlayerd of a virtual environment")
    return str(python)


def _run(failure: str, *command: str) -> str:
    """Return a command's standard output, or raise `StepFailed` with the message `failure`."""
    try:
        result = subprocess.run(  # noqa: S603 - no shell
            command, stdin=subprocess.DEVNULL, capture_output=True, errors="replace", check=False
        )
    except OSError as error:
        raise StepFailed(failure, str(error)) from None
    if result.returncode:
        raise StepFailed(failure, result.stdout + result.stderr or f"exit code {result.returncode}")
    return result.stdout


@contextlib.contextmanager
def _locked(*, wait: bool) -> Iterator[None]:
    try:
        descriptor = os.open(_LOCK, os.O_CREAT | os.O_WRONLY, 0o600)
    except PermissionError:
        raise StepFailed("the command must run the script as root, for example by sudo") from None
    with os.fdopen(descriptor, "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
        except BlockingIOError:
            raise StepFailed("another `zlayerd upgrade` is working on this machine") from None
        yield


def main(marker: str, role: str, step: str, arguments: dict[str, Any]) -> None:
    """Run a step, and print its result after `marker`, as hex that no transport will escape."""
    # A step that has begun runs to its end even if the operator's command is interrupted. The
    # `check` of the next run waits for that.
    for number in (signal.SIGHUP, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    os.umask(0o022)  # The accounts of the daemon and its replicas must be able to read the package.
    try:
        with _locked(wait=step not in ("install", "restart")):
            result = getattr(Installation(role), step)(**arguments)
    except (StepFailed, OSError, ValueError) as error:
        result = Failure(
            error=str(error),
            output=getattr(error, "output", "")[-_OUTPUT_CHARACTERS_MAX:],
            is_applicable=not isinstance(error, NotApplicable),
        )
    print(marker + json.dumps(result).encode().hex())
    sys.exit("error" in result)

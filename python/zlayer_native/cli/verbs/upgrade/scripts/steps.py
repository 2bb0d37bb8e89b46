"""The steps of an upgrade on one machine: `claim`, and the methods of `Installation`.

The system's `python3` runs this file, so that it works even if the installed package is broken. It
must therefore use only the standard library of Python 3.9. The sender appends a call of `main`.
"""

from __future__ import annotations

import base64
import contextlib
import email
import fcntl
import json
import os
import platform
import re
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
import time
import zipfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Literal, TypedDict

_LOCK = Path("/run/zlayerd-upgrade.lock")
_CLAIM = Path("/run/zlayerd-upgrade.claim")
_UNITS = {"server": "zlayerd", "worker": "zlayerd-worker"}
_LOG_LINES, _OUTPUT_CHARACTERS_MAX = 30, 8000
#: The exit code of a daemon that the cluster does not admit.
_NOT_ADMITTED = "5"
_PROBE = "zlayer_native/cli/verbs/upgrade/scripts/probe.py"
#: See `replicas/inherited.py`. This link is written last, so it marks a complete environment.
_DEFAULT_PYTHON = "default-python"
#: The end of the name of an environment that was built beside another.
_SUFFIX = re.compile(r"-py3\.\d+$")
#: Searched besides `PATH`, which may be short under ssh or sudo.
_PROGRAM_FOLDERS = ("/usr/local/bin", "/usr/bin")
_DESCRIBE_PYTHON = (
    "import json, os, sys, sysconfig; print(json.dumps({'minor': sys.version_info[1], 'packages':"
    " sysconfig.get_path('platlib'), 'files': [sys.executable, os.__file__]}))"
)


class WheelFile(TypedDict):
    """A wheel's file name and contents."""

    name: str
    base64: str


class CheckResult(TypedDict):
    """The result of `check`; see `machines.Findings`."""

    levels: list[int]
    keeps_replicas: bool
    has_wheel: bool
    runs_wheel: bool
    is_stopped: bool
    restarts: int
    account_problems: list[str]
    switches_to: str


class ClaimResult(TypedDict):
    """The result of `claim`: the owner of another command's claim, or an empty text."""

    rival: str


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
    kind: Literal["failed", "not_applicable", "python_missing"]


class StepFailed(Exception):
    """A step has failed. `output` is that of the program that failed."""

    kind: Literal["failed", "not_applicable", "python_missing"] = "failed"

    def __init__(self, message: str, output: str = "") -> None:
        super().__init__(message)
        self.output = output


class NotApplicable(StepFailed):
    """This wheel can't be used to upgrade the requested daemon here, although nothing is broken."""

    kind = "not_applicable"


class PythonMissing(StepFailed):
    """The machine has no Python for the wheel."""

    kind = "python_missing"


class Wheel:
    """A wheel on this machine. It needs at least Python 3.`minor`."""

    def __init__(self, file: Path) -> None:
        self.file = file
        with zipfile.ZipFile(file) as archive:
            names = (name for name in archive.namelist() if not name.endswith(("/", "/RECORD")))
            self.contents = {name: archive.read(name) for name in names}
        info = "-".join(file.name.split("-")[:2])
        metadata = email.message_from_bytes(self.contents.get(f"{info}.dist-info/METADATA", b""))
        self.dependencies: list[str] = metadata.get_all("Requires-Dist", [])
        oldest = re.search(r">= *3\.(\d+)", metadata.get("Requires-Python", ""))
        self.minor = int(oldest[1]) if oldest else 0


class Environment:
    """An environment of Python 3.`minor`, with its `folder` and its folder of `packages`."""

    def __init__(self, python: Path) -> None:
        self.folder = python.parent.resolve().parent
        self.python = python.parent.resolve() / python.name
        facts = json.loads(_run("Python does not start", self.python, "-Ic", _DESCRIBE_PYTHON))
        self.minor: int = facts["minor"]
        self.packages = Path(facts["packages"])

    def relatives(self) -> Iterator[Environment]:
        """Yield the first environment of this installation, and those that were built beside it."""
        first = _SUFFIX.sub("", self.folder.name)
        for folder in sorted(self.folder.parent.iterdir()):
            is_related = folder != self.folder and _SUFFIX.sub("", folder.name) == first
            if is_related and (folder.name == first or (folder / _DEFAULT_PYTHON).is_symlink()):
                with contextlib.suppress(StepFailed):  # Its Python has been removed.
                    relative = Environment(folder / "bin/python")
                    if (relative.packages / "zlayer_native").is_dir():
                        yield relative

    def successor_folder(self, wheel: Wheel) -> Path:
        """Return the place of the environment for a wheel that needs a newer Python."""
        return self.folder.with_name(f"{_SUFFIX.sub('', self.folder.name)}-py3.{wheel.minor}")

    def build_successor(self, wheel: Wheel, folder: Path, *options: str) -> Environment:
        """Create an environment with the wheel, and with this one's extras and settings for pip."""
        if not (self.folder / "pyvenv.cfg").exists():
            raise NotApplicable(f"{self.python} is not the Python of a virtual environment")
        _run(f"{folder} can't be created", _find_python(wheel.minor), "-Im", "venv", folder)
        if (settings := self.folder / "pip.conf").exists():
            _copy_with_owner(settings, folder / settings.name)
        successor = Environment(folder / "bin/python")
        # An interrupted build may have left incomplete packages.
        options = "--force-reinstall", *options
        if dependencies := [*self._dependencies_to_keep(wheel)]:
            successor.pip(*options, *dependencies)
        successor.pip(*options, "--no-deps", wheel.file)
        _run("the environment can't be synced to disk", "sync", "-f", folder)
        link = self.folder / _DEFAULT_PYTHON
        _link(folder / link.name, self.folder / link.readlink() if link.exists() else self.python)
        return successor

    def _dependencies_to_keep(self, wheel: Wheel) -> Iterator[str]:
        """Yield the wheel's dependencies, without the optional ones that this environment lacks."""
        installed = {_project_name(path.name.split("-")[0]) for path in self.packages.iterdir()}
        for dependency in wheel.dependencies:
            requirement, _, marker = dependency.partition(";")
            is_installed = _project_name(requirement) in installed
            if "extra" in marker:
                yield from [requirement.strip()] * is_installed
            elif is_installed or not self._is_minimal():
                yield dependency

    def _is_minimal(self) -> bool:
        """Whether the environment has only what a worker needs."""
        return not (self.packages / "typer").exists()

    def install(self, wheel: Wheel, *options: str | Path) -> None:
        """Install the wheel, and those of its dependencies that are missing or do not match."""
        needed = []
        if not self._is_minimal():
            report = json.loads(self.pip("--dry-run", "--report", "-", wheel.file))
            packages = (item["metadata"] for item in report["install"] if not item["requested"])
            needed = [f"{package['name']}=={package['version']}" for package in packages]
        self.pip("--no-deps", *options, wheel.file, *needed)

    def pip(self, *arguments: str | Path) -> str:
        """Run `pip install`, and return its output."""
        options = "--quiet", "--no-input", "--disable-pip-version-check"
        command = self.python, "-Im", "pip", "install", *options, *arguments
        return _run("pip can't install the wheel", *command)

    def has(self, wheel: Wheel) -> bool:
        """Compare the files themselves, since two different builds can have the same version."""
        return all(
            (file := self.packages / name).is_file() and file.read_bytes() == content
            for name, content in wheel.contents.items()
        )

    def hand_over(self, target: Environment) -> None:
        """Make the units and links that start this environment start `target` instead.

        This environment is left as it is, because daemons, guards and probes may still run from it.
        """
        links = [Path(folder, "zlayerd") for folder in _program_folders()]
        for daemon in _UNITS.values():
            for unit in (f"{daemon}-guard", daemon):
                if program := _program_of(unit):
                    links.append(program)
                    self._rewrite_unit(unit, program, target)
        for link in links:
            if link.is_symlink() and link.resolve() == self.folder / "bin/zlayerd":
                _link(link, target.folder / "bin/zlayerd")
        _run("systemd can't read the units again", "systemctl", "daemon-reload")

    def _rewrite_unit(self, unit: str, program: Path, target: Environment) -> None:
        """Change only the program and its mount. A `PATH` for replicas, for example, stays."""
        moved, real = program, program.parent.resolve() / program.name
        if real.is_relative_to(self.packages):
            moved = target.packages / real.relative_to(self.packages)
        elif real.parent == self.python.parent:
            moved = target.python.with_name("zlayerd" if real.name == "zlayerd" else "python")
        changes = {
            "ExecStart": (program, moved),
            "RequiresMountsFor": (self.python.parent, target.python.parent),
        }
        for name in (_property(unit, "FragmentPath"), *_property(unit, "DropInPaths").split()):
            text = before = Path(name).read_text(errors="surrogateescape")
            for key, (old, new) in changes.items():
                word = rf'(?m)^( *{key} *=(?:.*?[ "])??[-@+!:]*){re.escape(str(old))}(?=[\s"]|\Z)'
                text = re.sub(word, r"\g<1>" + str(new).replace("\\", r"\\"), text)
            if text != before:
                _rewrite(Path(name).resolve(), text)


class Installation:
    """A daemon's systemd unit, and the Python environment that the unit starts."""

    def __init__(self, role: str) -> None:
        self._role, self._unit = role, _UNITS[role]
        self._environment = _environment_of(self._unit)

    def check(
        self, wheel: WheelFile, cluster_id: str, node_id: int, work: list[object]
    ) -> CheckResult:
        """Install the wheel into a temporary folder, and run the wheel's own probe there."""
        if not wheel["name"].endswith(f"_{platform.machine()}.whl"):
            raise NotApplicable(f"the machine needs a wheel for {platform.machine()}")
        current = self._environment
        with self._received(wheel) as received:
            if target := self._environment_for(received):
                folder = target.folder
                trial = received.file.with_name("trial")
                target.install(received, "--no-compile", "--target", trial)
                found = self._probe(target, trial, received, work)
            else:
                folder = current.successor_folder(received)
                with _temporary_folder(folder.parent) as trial:
                    successor = current.build_successor(received, trial / "venv", "--no-compile")
                    found = self._probe(successor, trial, received, work)
            has_wheel = target is current and current.has(received)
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
            "account_problems": found.get("account_problems", []),  # 0.6.0 reports none.
            "switches_to": "" if target is current else str(folder),
        }

    def _probe(self, where: Environment, trial: Path, wheel: Wheel, work: list[object]) -> Any:
        """Return what the wheel's `probe.py` prints."""
        script, work_file = trial / "probe.py", trial / "work.json"
        script.write_bytes(wheel.contents[_PROBE])  # Python imports from a script's folder first.
        work_file.write_text(json.dumps(work), encoding="utf-8")
        command = where.python, "-BEs", script, self._role, work_file
        return json.loads(_run(f"the wheel can't run this {self._role}", *command))

    def install(self, wheel: WheelFile) -> InstallResult:
        """Make the unit start the wheel, unless it does so already. The daemon keeps running."""
        current = self._environment
        with self._received(wheel) as received:
            target = self._environment_for(received)
            if target is None:
                target = current.build_successor(received, current.successor_folder(received))
            elif not target.has(received):
                target.install(received, "--force-reinstall")
        _run("the package can't be synced to disk", "sync", "-f", target.packages)
        if target is current:
            return {"runs_wheel": self._runs_installed_package()}
        current.hand_over(target)
        if _environment_of(self._unit).folder != target.folder:
            raise StepFailed(
                f"{self._unit}.service still starts {current.folder}: write"
                f" {target.folder}/bin/zlayerd into its ExecStart="
            )
        return {"runs_wheel": False}

    def _environment_for(self, wheel: Wheel) -> Environment | None:
        """Return the oldest environment that can run the wheel; None if one has to be built.

        An older wheel thus returns to the environment that it ran in.
        """
        candidates = (self._environment, *self._environment.relatives())
        fitting = (candidate for candidate in candidates if candidate.minor >= wheel.minor)
        return min(fitting, key=lambda candidate: candidate.minor, default=None)

    def restart(self, keeps_replicas: bool) -> UnitResult:
        """Restart the daemon. Unlike a restart, a stop also ends the replicas and their guard."""
        try:
            if not keeps_replicas:
                _run(f"{self._unit} did not stop", "systemctl", "stop", self._unit)
                # A daemon that has crashed leaves its guard running. The pattern may match nothing.
                _run("the guard did not stop", "systemctl", "stop", f"{self._unit}-guard.*")
                # It also leaves resolvers and other helpers.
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
        return _property(self._unit, name)

    @contextlib.contextmanager
    def _received(self, wheel: WheelFile) -> Iterator[Wheel]:
        with _temporary_folder(self._environment.packages) as folder:
            file = folder / wheel["name"]
            file.write_bytes(base64.b64decode(wheel["base64"]))
            yield Wheel(file)

    def _runs_installed_package(self) -> bool:
        """Whether the daemon is running, and was started after the package was installed."""
        uptime = time.monotonic() - int(self._property("ExecMainStartTimestampMonotonic")) / 1e6
        installed_at = (self._environment.packages / "zlayer_native/__init__.py").stat().st_mtime
        return self._property("ActiveState") == "active" and uptime < time.time() - installed_at


def _property(unit: str, name: str) -> str:
    command = "systemctl", "show", "--value", f"--property={name}", unit
    try:
        return _run("systemd does not answer", *command).strip()
    except StepFailed as error:
        raise NotApplicable(str(error), error.output) from None


def _program_of(unit: str) -> Path | None:
    program = re.search(r"path=(.+?) ;", _property(unit, "ExecStart"))
    return Path(program[1]) if program else None


def _environment_of(unit: str) -> Environment:
    """Return the environment of a unit's program, which is either `zlayerd` or Python itself."""
    if (program := _program_of(unit)) is None:
        raise NotApplicable(f"the machine has no unit {unit}.service")
    if program.name.startswith("python"):
        return Environment(program)
    python = program.resolve().with_name("python")
    if program.name != "zlayerd" or not python.exists():
        raise NotApplicable(f"{program} is not the zlayerd of a virtual environment")
    return Environment(python)


def _program_folders() -> list[str]:
    return [*dict.fromkeys(filter(os.path.isabs, (*os.get_exec_path(), *_PROGRAM_FOLDERS)))]


def _find_python(minor: int) -> Path:
    """Return an interpreter of Python 3.`minor` that every account can run."""
    name = f"python3.{minor}"
    problem = f"{name} is not installed"
    for folder in _program_folders():
        with contextlib.suppress(StepFailed):  # It is missing, or a shim without that version.
            facts = json.loads(_run("", Path(folder, name), "-Ic", _DESCRIBE_PYTHON))
            python, library = (Path(file).resolve() for file in facts["files"])
            needed = {library: stat.S_IROTH}
            needed.update(dict.fromkeys((*library.parents, python, *python.parents), stat.S_IXOTH))
            closed = [path for path, bit in needed.items() if not path.stat().st_mode & bit]
            if not closed:
                return python
            problem = f"other accounts can't run {python}, because they can't read {closed[-1]}"
    raise PythonMissing(problem)


def _project_name(text: str) -> str:
    """Return the normalised name at the start of a requirement."""
    return re.sub(r"[-_.]+", "_", re.split(r"[^\w.-]", text)[0]).lower()


@contextlib.contextmanager
def _temporary_folder(parent: Path) -> Iterator[Path]:
    """Yield a folder on the installation's disk, so that `check` fails if that is full."""
    try:
        with tempfile.TemporaryDirectory(prefix=".upgrade-", dir=parent) as folder:  # noqa: TID251 - only root can enter it
            yield Path(folder)
    except OSError as error:
        raise StepFailed(f"can't write to {parent}: {error.strerror}") from None


@contextlib.contextmanager
def _replacing(path: Path) -> Iterator[Path]:
    """Yield a name for a new file or link, which then replaces `path` atomically and durably."""
    new = path.with_name(f".{path.name}.new")
    new.unlink(missing_ok=True)
    yield new
    _run(f"{new} can't be synced to disk", "sync", "-f", path.parent)
    new.replace(path)
    _run(f"{path} can't be synced to disk", "sync", path.parent)


def _link(link: Path, target: Path) -> None:
    with _replacing(link) as new:
        new.symlink_to(target)


def _rewrite(file: Path, text: str) -> None:
    with _replacing(file) as new:
        _copy_with_owner(file, new)
        new.write_text(text, errors="surrogateescape")


def _copy_with_owner(source: Path, target: Path) -> None:
    status = source.stat()
    target.touch(0o600)  # The file may have a password.
    shutil.copy(source, target)
    os.chown(target, status.st_uid, status.st_gid)


def _run(failure: str, *command: str | Path) -> str:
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


def claim(holder: str, owner: str, secs: float) -> ClaimResult:
    """Claim this machine for `secs`, unless another command has it. With 0, give it up."""
    with _locked(_CLAIM, wait=True):
        now = time.monotonic()  # All processes share this clock, and a boot empties /run.
        with contextlib.suppress(ValueError):  # Nobody has made a claim.
            other_holder, other_owner, until = json.loads(_CLAIM.read_bytes())
            if other_holder != holder and now < until:
                return {"rival": other_owner}
        _CLAIM.write_text(json.dumps([holder, owner, now + secs]), encoding="ascii")
    return {"rival": ""}


@contextlib.contextmanager
def _locked(file: Path, *, wait: bool) -> Iterator[None]:
    try:
        descriptor = os.open(file, os.O_CREAT | os.O_WRONLY, 0o600)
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
    result: Mapping[str, object]
    try:
        if step == "claim":  # A renewal must not wait for an installation.
            result = claim(**arguments)
        else:
            with _locked(_LOCK, wait=step not in ("install", "restart")):
                result = getattr(Installation(role), step)(**arguments)
    except (StepFailed, OSError, ValueError) as error:
        result = Failure(
            error=str(error),
            output=getattr(error, "output", "")[-_OUTPUT_CHARACTERS_MAX:],
            kind=getattr(error, "kind", "failed"),
        )
    print(marker + json.dumps(result).encode().hex())
    sys.exit("error" in result)

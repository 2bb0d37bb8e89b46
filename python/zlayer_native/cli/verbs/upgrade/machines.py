"""Runs the steps of `scripts/steps.py` on machines, through ssh or the operator's own command."""

import json
import re
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from importlib import resources
from pathlib import Path
from typing import Any

from zlayer_native.cli.verbs.upgrade.daemons import Daemon
from zlayer_native.cli.verbs.upgrade.wheel import Wheel
from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.model.text import text
from zlayer_native.system.files.deletion import temporary_folder
lazy from zlayer_native.cli.verbs.upgrade.scripts import steps

#: sshd passes the command to the account's login shell, which need not be a POSIX shell.
SSH = (
    "ssh -T -o BatchMode=yes -o ConnectTimeout=10 -o ServerAliveInterval=10 {host}"
    """ "sh -c '$(test $(id -u) = 0 || echo sudo -n) python3 -I'" """
)
_PLACEHOLDER = re.compile(r"(?<![${])\{(\w+)\}")
#: A worker chooses its own name, so a name must not be able to act as an option or as shell code.
_SAFE_VALUE = re.compile(r"[\w:][\w.:@+-]*")
_MARKER = "zlayerd-upgrade-result:"
_OUTPUT_BYTES_READ, _OUTPUT_LINES_SHOWN, _LINE_CHARACTERS_MAX = 1 << 20, 30, 400


class MachineFailed(ZLayerError):
    """A step has failed on a machine. The error's notes are the end of the machine's output."""

    def __init__(self, daemon: Daemon, reason: str, output: str = "") -> None:
        super().__init__(f"{daemon}: {reason}")
        self.daemon, self._reason = daemon, reason
        for line in output.strip().splitlines()[-_OUTPUT_LINES_SHOWN:]:
            self.add_note(f"  {daemon.name or daemon.id} | {line[:_LINE_CHARACTERS_MAX]}")

    def print(self, consequence: str) -> None:
        """Print a failure that does not end the upgrade, on standard error."""
        for line in (f"{consequence}: {self._reason}", *getattr(self, "__notes__", ())):
            text.note(line)


class MachineUnavailable(MachineFailed):
    """The machine can't be reached, or has no such daemon that this wheel could upgrade."""


class PythonMissing(MachineFailed):
    """The machine has no Python that the wheel can run on."""


_FAILURES = {
    "failed": MachineFailed,
    "not_applicable": MachineUnavailable,
    "python_missing": PythonMissing,
}


@dataclass(frozen=True, kw_only=True)
class Findings:
    """The result of trying a wheel on a machine.

    Attributes:
        levels: the lowest and the highest feature level that the wheel supports.
        keeps_replicas: whether the wheel's guard can adopt the running replicas.
        has_wheel: whether the wheel is installed.
        runs_wheel: whether the daemon has also been restarted since.
        is_stopped: whether the daemon was stopped on purpose.
        restarts: as in `UnitState`.
        account_problems: how projects' accounts would break the stored work on this machine.
        switches_to: the folder of the wheel's environment, unless that is the daemon's present one.
    """

    levels: list[int]
    keeps_replicas: bool
    has_wheel: bool
    runs_wheel: bool
    is_stopped: bool
    restarts: int = 0
    account_problems: Sequence[str] = ()
    switches_to: str = ""


@dataclass(frozen=True, kw_only=True)
class UnitState:
    """A daemon according to systemd, which has automatically restarted it `restarts` times."""

    restarts: int
    is_active: bool


class Machines:
    """The steps that install one wheel. Each has `timeout` seconds, and raises `MachineFailed`.

    Raises:
        ConfigError: `command` is invalid.
    """

    def __init__(self, command: str, wheel: Wheel, timeout: float) -> None:
        self._words, self._wheel, self._timeout = _parse(command), wheel, timeout
        # Read now, because the upgrade may replace the package that this process runs from.
        self._steps = (resources.files(__package__) / "scripts/steps.py").read_text("utf-8")

    def claim(self, daemon: Daemon, holder: str, owner: str, secs: float) -> str:
        """Claim a machine for `secs`; return the owner of another command's claim, if any."""
        result: steps.ClaimResult = self._run(
            daemon, "claim", holder=holder, owner=owner, secs=secs
        )
        return str(result["rival"])

    def check(self, daemon: Daemon, cluster_id: str, work: Sequence[object] = ()) -> Findings:
        """Verify that the machine has this daemon, and that the wheel fits it and the stored work.

        Nothing is changed.
        """
        arguments = {"cluster_id": cluster_id, "node_id": daemon.id}
        found: steps.CheckResult = self._run(
            daemon, "check", wheel=self._wheel.payload, work=[*work], **arguments
        )
        return Findings(**found)

    def install(self, daemon: Daemon) -> bool:
        """Install the wheel, and return whether the daemon already runs it."""
        result: steps.InstallResult = self._run(daemon, "install", wheel=self._wheel.payload)
        return bool(result["runs_wheel"])

    def restart(self, daemon: Daemon, *, keeps_replicas: bool) -> UnitState:
        """Restart the daemon's unit."""
        state: steps.UnitResult = self._run(daemon, "restart", keeps_replicas=keeps_replicas)
        return UnitState(**state)

    def unit_state(self, daemon: Daemon) -> UnitState:
        """Ask systemd about the daemon."""
        state: steps.UnitResult = self._run(daemon, "unit_state")
        return UnitState(**state)

    def log(self, daemon: Daemon) -> str:
        """Return the end of the daemon's journal, or the reason why it can't be read."""
        try:
            result: steps.LogResult = self._run(daemon, "log")
        except MachineFailed as error:
            return str(error)
        return str(result["output"])

    def _run(self, daemon: Daemon, step: str, **arguments: object) -> Any:
        call = f"main({_MARKER!r}, {daemon.role!r}, {step!r}, {arguments!a})"
        with temporary_folder() as folder:
            script = folder / "zlayerd-upgrade.py"
            try:
                script.write_bytes(f"#!/usr/bin/env python3\n{self._steps}\n{call}\n".encode())
                ending, output = self._execute(daemon, script)
            except OSError as error:
                where = f"{error.filename or folder} on the local machine"
                raise MachineFailed(daemon, f"{where}: {error.strerror}") from None
        # The result is a JSON object in hex, so it begins with `{` and ends with `}`.
        if (match := re.search(rf"{_MARKER}(7b(?:[0-9a-f]{{2}})*7d)\b", output)) is None:
            raise MachineUnavailable(daemon, f"{self._words[0]} {ending}", output)
        result = json.loads(bytes.fromhex(match[1]))
        if "error" in result:
            failure: steps.Failure = result
            raise _FAILURES[failure["kind"]](daemon, failure["error"], failure["output"])
        return result

    def _execute(self, daemon: Daemon, script: Path) -> tuple[str, str]:
        """Run the command; return how it ended, and the end of its output."""
        words = [_fill_in(word, daemon, script) for word in self._words]
        # Not a pipe: the background process of a shared ssh connection would keep that open.
        with script.open("rb") as source, script.with_name("output").open("a+b") as output:
            try:
                code = subprocess.call(  # noqa: S603 - the operator's command, without a shell
                    words, stdin=source, stdout=output, stderr=output, timeout=self._timeout
                )
                ending = f"failed with exit code {code}" if code else "did not run the script"
            except subprocess.TimeoutExpired:
                ending = f"did not finish within {self._timeout:g} s; --wait allows more time"
            output.seek(max(0, output.seek(0, 2) - _OUTPUT_BYTES_READ))
            return ending, output.read(_OUTPUT_BYTES_READ).decode(errors="replace")


def _parse(command: str) -> list[str]:
    try:
        words = shlex.split(command)
    except ValueError as error:
        raise ConfigError(f"--command: {str(error).lower()}") from None
    if unknown := set(_PLACEHOLDER.findall(command)) - {"host", "name", "script"}:
        raise ConfigError(
            f"--command: {{{min(unknown)}}} is unknown; use {{host}}, {{name}} or {{script}}"
        )
    if not words:
        raise ConfigError("--command is empty; leave it out to use ssh")
    if shutil.which(words[0]) is None:
        raise ConfigError(f"{words[0]}: no such program; install it, or pass another --command")
    return words


def _fill_in(word: str, daemon: Daemon, script: Path) -> str:
    def value_of(placeholder: re.Match[str]) -> str:
        if placeholder[1] == "script":
            return str(script)
        value = daemon.host if placeholder[1] == "host" else daemon.name
        if not _SAFE_VALUE.fullmatch(value):
            problem = f"{value!r} is not a host name" if value else "the cluster does not know it"
            raise MachineUnavailable(daemon, f"{placeholder[0]} can't be filled in: {problem}")
        return value

    return _PLACEHOLDER.sub(value_of, word)

"""Runs systemctl and the other system tools that a set-up needs."""

import contextlib
import os
import re
import shlex
import subprocess
from dataclasses import dataclass
from pathlib import Path

from zlayer_native.errors import ZLayerError
from zlayer_native.system.files import presence
from zlayer_native.system.processes import exits

#: The `PATH` that systemd gives a service. After `su`, the caller's own `PATH` may lack the folder
#: that has `useradd`.
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_PROPERTIES = (
    "ActiveState,ExecMainCode,ExecMainStatus,MainPID,NeedDaemonReload,StatusText,UnitFileState"
)
_LOG_LINES, _SEARCHED_LINES = 8, 200
#: Routine messages that systemd logs whenever a process ends.
_ROUTINE = re.compile(
    r"\.service: (Consumed |Scheduled restart|Unit process |Found left-over|This usually indicates)"
)


@dataclass(frozen=True)
class UnitState:
    """A unit's state in systemd. `status` is the daemon's latest status message."""

    state: str
    pid: int
    status: str
    is_enabled: bool
    needs_reload: bool
    #: Exit code of its last process; None if that is still running, or was killed.
    exit_code: int | None = None

    @property
    def is_refused(self) -> bool:
        """Whether the daemon has exited because the cluster does not admit this machine."""
        return not self.pid and self.exit_code == exits.NOT_ALLOWED

    @property
    def is_active(self) -> bool:
        """Whether the daemon is running, and has reported that it is ready."""
        return self.state in ("active", "reloading")


def has_systemd() -> bool:
    """Whether systemd manages this machine."""
    return presence.is_dir(Path("/run/systemd/system"))


def run(*words: str) -> str:
    """Run a tool of the system, and return its output.

    Raises:
        ZLayerError: it is missing, or has failed.
    """
    env = {**os.environ, "PATH": f"{os.environ.get('PATH') or os.defpath}:{SYSTEM_PATH}"}
    try:
        result = subprocess.run(  # noqa: S603 - no shell
            words,
            env=env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            errors="replace",
            check=False,
        )
    except OSError as error:
        raise ZLayerError(f"{words[0]} can't be run: {error.strerror}") from None
    if result.returncode:
        reason = result.stderr.strip() or f"exit code {result.returncode}"
        raise ZLayerError(f"`{shlex.join(words)}` failed: {reason}")
    return result.stdout


def state_of(unit: str) -> UnitState:
    """Ask systemd about a unit, which need not exist."""
    lines = run("systemctl", "show", f"--property={_PROPERTIES}", unit).splitlines()
    properties = dict(line.partition("=")[::2] for line in lines)
    has_exited = properties.get("ExecMainCode") == str(os.CLD_EXITED)
    return UnitState(
        state=properties.get("ActiveState", "inactive"),
        pid=int(properties.get("MainPID") or 0),
        status=properties.get("StatusText", ""),
        is_enabled=properties.get("UnitFileState") == "enabled",
        needs_reload=properties.get("NeedDaemonReload") == "yes",
        exit_code=int(properties["ExecMainStatus"]) if has_exited else None,
    )


def last_log_lines(unit: str) -> list[str]:
    """Return the end of a unit's log; nothing if the journal can't be read."""
    lines = _log(unit)
    index = _last_error_at(lines)
    return lines[-_LOG_LINES:] if index is None else lines[max(0, index - 2) :][:_LOG_LINES]


def last_error(unit: str) -> str:
    """Return the error that has ended a unit's last process, or else the end of its log."""
    lines = _log(unit)
    index = _last_error_at(lines)
    return "".join(lines[-1:]) if index is None else lines[index]


def _log(unit: str) -> list[str]:
    with contextlib.suppress(ZLayerError):
        words = (f"--unit={unit}", f"--lines={_SEARCHED_LINES}", "--output=cat", "--no-pager")
        lines = run("journalctl", *words, "--quiet").splitlines()
        return [line for line in lines if not _ROUTINE.search(line)]
    return []


def _last_error_at(lines: list[str]) -> int | None:
    """Return the index of the daemon's last error, unless a later process became ready."""
    for index, line in reversed(list(enumerate(lines))):
        if line.startswith("error: ") or "Failed at step" in line:
            return index
        if line.startswith("Started "):
            break
    return None

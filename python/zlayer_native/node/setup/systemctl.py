"""This machine's systemd, and the other tools of the system that a set-up runs."""

from __future__ import annotations

import contextlib
import os
import shlex
import subprocess
from dataclasses import dataclass
from pathlib import Path

from zlayer_native.errors import ZLayerError

#: The search path that systemd gives a service. That of `su` lacks `useradd`.
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_PROPERTIES = "ActiveState,MainPID,NeedDaemonReload,StatusText,UnitFileState"
_LOG_LINES = 8


@dataclass(frozen=True)
class UnitState:
    """What systemd knows of a unit. `status` is the last that the daemon has reported."""

    state: str
    pid: int
    status: str
    is_enabled: bool
    needs_reload: bool

    @property
    def is_active(self) -> bool:
        """Whether its process runs, and has reported that it is ready."""
        return self.state in ("active", "reloading")


def has_systemd() -> bool:
    """Whether systemd manages this machine."""
    return Path("/run/systemd/system").is_dir()


def run(*words: str) -> str:
    """Run a tool of the system, and return its output.

    Raises:
        ZLayerError: it is missing, or has failed.
    """
    env = {**os.environ, "PATH": f"{os.environ.get('PATH') or os.defpath}:{SYSTEM_PATH}"}
    try:
        done = subprocess.run(  # noqa: S603 - no shell
            words,
            env=env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            errors="replace",
            check=False,
        )
    except OSError as error:
        raise ZLayerError(f"{words[0]} can't be run: {error.strerror}") from None
    if done.returncode:
        why = done.stderr.strip() or f"exit code {done.returncode}"
        raise ZLayerError(f"`{shlex.join(words)}` failed: {why}")
    return done.stdout


def state_of(unit: str) -> UnitState:
    """Ask systemd about a unit, which need not exist."""
    lines = run("systemctl", "show", f"--property={_PROPERTIES}", unit).splitlines()
    found = dict(line.partition("=")[::2] for line in lines)
    return UnitState(
        state=found.get("ActiveState", "inactive"),
        pid=int(found.get("MainPID") or 0),
        status=found.get("StatusText", ""),
        is_enabled=found.get("UnitFileState") == "enabled",
        needs_reload=found.get("NeedDaemonReload") == "yes",
    )


def last_log_lines(unit: str) -> list[str]:
    """Return the end of a unit's log; nothing if the journal can't be read."""
    with contextlib.suppress(ZLayerError):
        words = (f"--unit={unit}", f"--lines={_LOG_LINES}", "--output=cat", "--no-pager", "--quiet")
        return run("journalctl", *words).splitlines()
    return []

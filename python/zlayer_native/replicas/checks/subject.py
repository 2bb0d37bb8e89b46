"""The daemon whose machine is checked, and the result of one check."""

import shlex
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Literal, TypedDict

from zlayer_native.replicas.settings import NetworkSettings

_INSTALLERS = ("apt-get install -y", "dnf install -y", "zypper install -y", "apk add", "pacman -S")


class Check(TypedDict):
    """The result of one check of a machine."""

    #: What was checked, such as `images` or `disk`.
    name: str
    #: `warning` means a limit of the machine that may be intended.
    status: Literal["ok", "warning", "failed"]
    detail: str
    #: A shell command that fixes it, to be run as root on that machine; empty if there is none.
    fix: str


def passed(name: str, detail: str) -> Check:
    """Return the result of a check that found nothing wrong."""
    return {"name": name, "status": "ok", "detail": detail, "fix": ""}


def warned(name: str, detail: str, fix: str = "") -> Check:
    """Return the result of a check that found a limit of the machine."""
    return {"name": name, "status": "warning", "detail": detail, "fix": fix}


def failed(name: str, detail: str, fix: str = "") -> Check:
    """Return the result of a check that found a defect."""
    return {"name": name, "status": "failed", "detail": detail, "fix": fix}


def command(*words: object) -> str:
    """Join words into a shell command line."""
    return shlex.join(map(str, words))


@dataclass(frozen=True, kw_only=True)
class Subject:
    """The facts about a daemon that the checks need. Its fields are JSON data.

    Attributes:
        role: `server` or `worker`.
        data_dir: its data folder.
        runs_replicas: whether services are placed on it.
        replica_user: `services.user`.
        project_accounts: `services.project_accounts`.
        unit: name of its systemd unit; empty if it has none.
        pid: id of its process; 0 if it is not known to run.
        files: its configuration and unit, which it reads only when it starts.
        network_range: `services.network.range`.
        network_port: `services.network.port`.
        has_peers: whether it is a server that may share networks with other servers.
    """

    role: str
    data_dir: str
    runs_replicas: bool = True
    replica_user: str | None = None
    project_accounts: bool = True
    unit: str = ""
    pid: int = 0
    files: tuple[str, ...] = ()
    network_range: str = NetworkSettings.range
    network_port: int = NetworkSettings.port
    has_peers: bool = False

    @property
    def guard_folder(self) -> Path:
        """The folder of the guard of its replicas."""
        return Path(self.data_dir, "worker/services" if self.role == "worker" else "services")

    def and_restart(self, *commands: str) -> str:
        """Return a line that runs these commands, and then restarts the daemon if it has a unit."""
        restart = [command("systemctl", "restart", self.unit)] if self.unit else []
        return " && ".join([*commands, *restart])

    def install(self, packages: list[str]) -> str:
        """Return a line that installs system packages; empty on an unknown system."""
        installer = next((line for line in _INSTALLERS if shutil.which(line.split()[0])), "")
        if installer.startswith("dnf"):
            packages = ["iproute" if name == "iproute2" else name for name in packages]
        return self.and_restart(f"{installer} {' '.join(packages)}") if installer else ""

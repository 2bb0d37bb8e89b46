"""A cluster and its machines in memory, with a clock that only moves when the command sleeps."""

from __future__ import annotations

import json
import platform
import zipfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from zlayer_native.cli.verbs.upgrade.daemons import Daemon
from zlayer_native.cli.verbs.upgrade.machines import Findings, MachineFailed, MachineUnavailable
from zlayer_native.errors import Unreachable
from zlayer_native.model.backup_frame import MAGIC, _crc32c
from zlayer_native.model.generated.admin import BackupHeader

OLD, NEW = "0.4.0", "0.5.0"
_LEVELS = {OLD: 7, NEW: 8}


def make_wheel(folder: Path, version: str, processor: str = platform.machine()) -> Path:
    file = folder / f"zlayer_native-{version}-cp311-abi3-linux_{processor}.whl"
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr("zlayer_native/__init__.py", f"version = {version!r}")
        archive.writestr("zlayer_native/_bin/zlayer-guard", "the guard")
    return file


@dataclass
class Host:
    id: int
    name: str
    installed: str = OLD
    running: str = OLD
    is_up: bool = True
    is_reachable: bool = True
    is_stopped: bool = False
    keeps_replicas: bool = True
    lag: int = 0
    #: The step that fails here; with `connect`, the restarted daemon never reaches the cluster.
    failing: str = ""


class FakeFleet:
    """Stands for `Api` and `time`. Server `s1` leads at first, and `s2` answers if there is one."""

    url = "http://s1.test:3669"

    def __init__(self, servers: int = 3, workers: int = 4) -> None:
        self.servers = [Host(number, f"s{number}") for number in range(1, servers + 1)]
        self.workers = [Host(1000 + number, f"w{number}") for number in range(1, workers + 1)]
        self.hosts = {host.name: host for host in self.servers + self.workers}
        self.leader, self._answering = self.servers[0], self.servers[:2][-1]
        self.level, self.is_held, self.now = 7, False, 0.0
        self.alarms: list[str] = []
        self.service_health = "ok"
        #: All changes so far, such as `hold` and `restart s2`, and a function to call after each.
        self.changes: list[str] = []
        self.after_change: Callable[[str], object] = lambda _: None

    def record(self, change: str) -> None:
        self.changes.append(change)
        self.after_change(change)

    def restarted(self) -> list[str]:
        return [change.split()[1] for change in self.changes if change.startswith("restart")]

    def versions(self) -> set[str]:
        return {
            version for host in self.hosts.values() for version in (host.installed, host.running)
        }

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    def overview_status(self, **_: object) -> dict[str, Any]:
        if not self._answering.is_up:
            raise Unreachable("connection refused")
        levels = self.servers_feature_level()
        return {"cluster_id": "c", "node_id": self._answering.id, "feature_level": levels}

    def overview_cluster_health(self) -> dict[str, Any]:
        return {"alarms": self.alarms}

    def servers_index(self) -> dict[str, Any]:
        members = [
            {"id": host.id, "name": host.name, "raft_addr": f"{host.name}.test:3671"}
            | {"voter": True, "lag": host.lag, "version": host.running}
            | {"verdict": {"health": "ok" if host.is_up else "down"}}
            for host in self.servers
        ]
        return {"items": members, "leader": self.leader.id if self.leader.is_up else None}

    def servers_transfer(self, _: object) -> None:
        self.leader = next(host for host in self.servers if host.is_up and host is not self.leader)
        self.record("transfer")

    def servers_feature_level(self) -> dict[str, Any]:
        supported = [_LEVELS[host.running] for host in self.servers]
        self.level = self.level if self.is_held else max(self.level, min(supported))
        servers = [{"max": level} for level in supported]
        return {"level": self.level, "held": self.is_held, "servers": servers}

    def servers_hold_feature_level(self, body: dict[str, bool]) -> dict[str, Any]:
        self.is_held = body["held"]
        self.record("hold" if self.is_held else "release")
        return self.servers_feature_level()

    def nodes_index(self, **_: object) -> dict[str, Any]:
        return {"items": [self.nodes_show(host.id) for host in self.workers]}

    def nodes_show(self, node_id: int) -> dict[str, Any]:
        host = self.workers[node_id - 1001]
        node = {"id": host.id, "name": host.name, "role": "worker", "ip": f"{host.name}.test"}
        return node | {"connected": host.is_up, "profile": {"version": host.running}}

    def services_index(self, **_: object) -> dict[str, Any]:
        return {"items": [{"name": "db", "verdict": {"health": self.service_health}}]}

    def download(self, _: str, file: Path) -> None:
        header = json.dumps(dict.fromkeys(BackupHeader.__required_keys__)).encode()
        content = MAGIC + b"\1" + len(header).to_bytes(4, "little") + header
        file.write_bytes(content + _crc32c(content, 0).to_bytes(4, "little"))
        self.record("backup")


class FakeMachines:
    """Stands for `Machines`. A restart that would lose the quorum or the leader fails the test."""

    def __init__(self, fleet: FakeFleet, version: str) -> None:
        self._fleet, self._version = fleet, version

    def _begin(self, step: str, daemon: Daemon) -> Host:
        host = self._fleet.hosts[daemon.name]
        if not host.is_reachable:
            raise MachineUnavailable(daemon, "ssh failed with exit code 255", "No route to host")
        if host.failing == step:
            host.is_up &= step != "restart"
            raise MachineFailed(daemon, f"{step} failed", self.log(daemon))
        return host

    def _runs_wheel(self, host: Host) -> bool:
        return host.is_up and host.installed == host.running == self._version

    def check(self, daemon: Daemon, _: str) -> Findings:
        host = self._begin("check", daemon)
        return Findings(
            levels=[1, _LEVELS[self._version]],
            keeps_replicas=host.keeps_replicas,
            has_wheel=host.installed == self._version,
            runs_wheel=self._runs_wheel(host),
            is_stopped=host.is_stopped,
        )

    def install(self, daemon: Daemon) -> bool:
        host = self._begin("install", daemon)
        host.installed = self._version
        self._fleet.record(f"install {host.name}")
        return self._runs_wheel(host)

    def restart(self, daemon: Daemon, *, keeps_replicas: bool) -> None:
        host, servers = self._begin("restart", daemon), self._fleet.servers
        if host in servers and len(servers) > 1:
            assert host is not self._fleet.leader
            assert 2 * sum(other.is_up for other in servers if other is not host) > len(servers)
        host.is_up = host.failing != "connect"
        host.running = host.installed if host.is_up else host.running
        self._fleet.record(f"restart {host.name}" + ("" if keeps_replicas else " and replicas"))

    def log(self, daemon: Daemon) -> str:
        return "the cause\x1b[2J"

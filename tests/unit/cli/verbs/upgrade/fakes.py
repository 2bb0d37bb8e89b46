"""A cluster and its machines in memory, with a clock that only moves when the command sleeps."""

import json
import platform
import zipfile
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from zlayer_native.cli.verbs.upgrade.daemons import Daemon
from zlayer_native.cli.verbs.upgrade.machines import (
    Findings,
    MachineFailed,
    MachineUnavailable,
    PythonMissing,
    UnitState,
)
from zlayer_native.errors import ApiError, Unreachable
from zlayer_native.model.backup_frame import MAGIC, _crc32c
from zlayer_native.model.generated.admin import BackupHeader

OLD, NEW = "0.6.0", "0.7.0"
_LEVELS = {"0.5.0": 8, OLD: 9, NEW: 10}


def make_wheel(
    folder: Path, version: str, processor: str = platform.machine(), python: int = 11
) -> Path:
    file = folder / f"zlayer_native-{version}-cp3{python}-abi3-linux_{processor}.whl"
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr("zlayer_native/__init__.py", f"version = {version!r}")
        archive.writestr("zlayer_native/_bin/zlayer-guard", "the guard")
        archive.writestr("zlayer_native/cli/verbs/upgrade/scripts/probe.py", "")
        archive.writestr(
            f"zlayer_native-{version}.dist-info/METADATA",
            f"Requires-Python: >=3.{python}\nRequires-Dist: typer>=1\nRequires-Dist: PyYAML<7\n"
            "Requires-Dist: nvidia-ml-py>=13 ; extra == 'gpu'\n"
            "Requires-Dist: dask ; extra == 'dask'\n",
        )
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
    #: Seconds after each start at which the new version crashes; systemd restarts it at once.
    crashes_after: float = 0
    started_at: float = 0
    starts: int = 0
    can_start_replicas: bool = True
    is_cordoned: bool = False
    has_new_python: bool = True


@dataclass
class Replica:
    host: Host
    fence: int
    state: str = "healthy"
    restarts: int = 0

    def document(self, service: str) -> dict[str, Any]:
        identity = {"name": f"{service}.{self.fence}", "fence": self.fence, "node_id": self.host.id}
        state = {"state": self.state, "restarts": self.restarts, "since_ms_ago": 0}
        return identity | state | {"detail": "" if self.state == "healthy" else "exit code 1"}


@dataclass
class Service:
    replicas: list[Replica]
    version: int = 1
    phase: str = "done"
    pending: int = 0
    message: str | None = None
    former: list[dict[str, Any]] = field(default_factory=list)
    #: Further keys of its declaration.
    keys: dict[str, Any] = field(default_factory=dict)

    def document(self, name: str) -> dict[str, Any]:
        ready = sum(replica.state == "healthy" for replica in self.replicas)
        wanted = len(self.replicas) + len(self.former) + self.pending
        health = "ok" if ready == wanted else "degraded" if ready else "down"
        verdict = {
            "health": health,
            "reason": f"{ready} of {wanted} ready",
            "alarm": ready < wanted,
        }
        replicas = [replica.document(name) for replica in self.replicas]
        fixed = {"name": name, "kind": "service", "intent": "run"}
        fixed |= {"spec": {"name": name, "exec": ["run"], **self.keys}}
        return vars(self) | fixed | {"wanted": wanted, "verdict": verdict, "replicas": replicas}


class FakeFleet:
    """Stands for `Api` and `time`. Server `s1` leads at first, and `s2` answers if there is one."""

    url = "http://s1.test:3669"

    def __init__(self, servers: int = 3, workers: int = 4) -> None:
        self.servers = [Host(number, f"s{number}") for number in range(1, servers + 1)]
        self.workers = [Host(1000 + number, f"w{number}") for number in range(1, workers + 1)]
        self.hosts = {host.name: host for host in self.servers + self.workers}
        self.leader, self._answering = self.servers[0], self.servers[:2][-1]
        self.level, self.is_held, self.seconds = 9, False, 0.0
        self.alarms: list[str] = []
        self.services = {"db": Service([Replica(host, host.id) for host in self.workers[:2]])}
        #: The holder of the upgrade's lock, and when its claim expires.
        self.lock_holder, self.lock_expires_at = "", float("inf")
        #: The names of the hosts that have had a trial service.
        self.tried: list[str] = []
        self.has_room = True
        self.events: list[dict[str, Any]] = []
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

    def crashes(self, host: Host) -> int:
        is_crashing = host.crashes_after and host.running == NEW
        return int((self.seconds - host.started_at) // host.crashes_after) if is_crashing else 0

    def monotonic(self) -> float:
        return self.seconds

    def everywhere(self, *_: object) -> FakeFleet:
        return self

    now = monotonic
    in_project = within = repeatable = everywhere

    def locks_acquire(self, _: str, body: dict[str, Any]) -> dict[str, Any]:
        if self.lock_holder not in ("", body["holder"]) and self.seconds < self.lock_expires_at:
            raise ApiError("held", status=409, code="lock_held")
        self.lock_holder = self._own_holder = body["holder"]
        return {"fence": 1}

    def locks_renew(self, *_: object) -> dict[str, Any]:
        return {"claim": "held" if self.lock_holder == self._own_holder else "gone"}

    def locks_release(self, *_: object, **__: object) -> None:
        self.lock_holder = "" if self.lock_holder == self._own_holder else self.lock_holder

    def locks_index(self) -> dict[str, Any]:
        lock = {"name": "zlayerd/upgrade", "owner": self.lock_holder}
        return {"items": [lock] if self.lock_holder else []}

    def events_index(self, before: int = 0, **_: object) -> dict[str, Any]:
        events = [event | {"revision": n} for n, event in enumerate(self.events, 1) if n < before]
        return {"revision": len(self.events), "items": events}

    def sleep(self, seconds: float) -> None:
        self.seconds += seconds

    def overview_status(self, **_: object) -> dict[str, Any]:
        if not self._answering.is_up:
            raise Unreachable("connection refused")
        levels = self.servers_feature_level()
        host = self._answering
        uptime = self.seconds - host.started_at - self.crashes(host) * host.crashes_after
        status = {"cluster_id": "c", "node_id": host.id, "uptime_ms": uptime * 1000}
        return status | {"feature_level": levels, "version": host.running}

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
        node |= {"incarnation": f"{host.starts}.{self.crashes(host)}", "inventory": {"os": "linux"}}
        node |= {"cordoned": host.is_cordoned, "draining": False}
        node |= {"verdict": {"alarm": not host.is_up}}
        return node | {"connected": host.is_up, "profile": {"version": host.running}}

    def projects_index(self) -> dict[str, Any]:
        return {"items": [{"name": "default", "uid": 7}]}

    def jobs_index(self, **_: object) -> dict[str, Any]:
        return {"items": []}

    def services_index(self, **_: object) -> dict[str, Any]:
        return {"items": [self.services_show(name) for name in self.services]}

    def services_show(self, name: str) -> dict[str, Any]:
        return self.services[name].document(name)

    def services_apply(self, name: str, body: dict[str, Any]) -> None:
        host = self.workers[body["place"]["node"] - 1001]
        self.tried.append(host.name)
        if not self.has_room:
            self.services[name] = Service([], pending=1, message="over the quota")
        elif host.can_start_replicas or host.running == OLD:
            self.services[name] = Service([Replica(host, 1)])
        else:
            self.services[name] = Service([], phase="held", message="exit code 1")

    def services_remove(self, name: str) -> None:
        del self.services[name]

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

    def check(self, daemon: Daemon, _: str, work: list[dict[str, Any]]) -> Findings:
        host = self._begin("check", daemon)
        if self._version == NEW and not host.has_new_python:
            raise PythonMissing(daemon, "python3.15 is not installed")
        return Findings(
            levels=[1, _LEVELS[self._version]],
            keeps_replicas=host.keeps_replicas,
            has_wheel=host.installed == self._version,
            runs_wheel=self._runs_wheel(host),
            is_stopped=host.is_stopped,
            restarts=self._fleet.crashes(host),
            account_problems=[
                f"{item['name']} loses {path}" for item in work for path in item["paths"]
            ],
        )

    def install(self, daemon: Daemon) -> bool:
        host = self._begin("install", daemon)
        host.installed = self._version
        self._fleet.record(f"install {host.name}")
        return self._runs_wheel(host)

    def restart(self, daemon: Daemon, *, keeps_replicas: bool) -> UnitState:
        host, servers = self._begin("restart", daemon), self._fleet.servers
        if host in servers and len(servers) > 1:
            assert host is not self._fleet.leader
            assert 2 * sum(other.is_up for other in servers if other is not host) > len(servers)
        host.is_up = host.failing != "connect"
        host.running = host.installed if host.is_up else host.running
        host.started_at, host.starts = self._fleet.seconds, host.starts + 1
        self._fleet.record(f"restart {host.name}" + ("" if keeps_replicas else " and replicas"))
        return UnitState(restarts=0, is_active=True)

    def unit_state(self, daemon: Daemon) -> UnitState:
        host = self._begin("unit_state", daemon)
        return UnitState(restarts=self._fleet.crashes(host), is_active=host.is_up)

    def log(self, daemon: Daemon) -> str:
        return "the cause\x1b[2J"

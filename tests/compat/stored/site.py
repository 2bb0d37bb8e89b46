"""The folders, addresses and clock of a small installation, the same when written and when read.

Its processes live on a fixed day in the past. So its certificates and tokens never expire, and the
tests do not depend on the date. Its addresses are in the stored data, so they are fixed too: they
are on a loopback address of its own, which one run at a time may use.
"""

import contextlib
import fcntl
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import httpx

from tests.builds import Build
from tests.cluster.support import wall_clock
from tests.harness import Process, end_guards, eventually, placeable
from tests.patience import LONG_PATIENCE
from tests.ports import free_ports_for_replicas

#: Start of the recording, 2026-06-01, and the time at which it is read.
WRITTEN_S = 1_780_272_000
READ_S = WRITTEN_S + 1_800

HOST = "127.36.69.1"
#: Each server's HTTP port; those for workers and for Raft follow it. Below `tests.ports`.
PORTS = {
    "first": 9610,
    "joined": 9620,
    "single": 9630,
    "static": 9640,
    "restored": 9650,
    "embedded": 9660,
}

#: Lists of the HTTP API, the key of their items, and the fields that don't change by themselves.
_LISTS = {
    "cluster/nodes": "id name labels draining cordoned grants token_jti enrolled_ms",
    "cluster/tokens": "jti name role labels labels_allowed grants uses_max expires_ms revoked",
    "cluster/events": "revision kind node_id reason at_ms",
    "cluster/api-tokens": "name scope grants expires_ms",
    "cluster/clients": "id name grants",
    "raft/peers": "id raft_addr api_addr voter",
    "services": "name version wanted",
    "jobs": "name version",
    "applications": "name",
    "secrets": "name version",
    "projects": "name user quota weight max_priority select allowed_paths sandbox",
    "volumes?project=default": "name node_id created_ms",
    "volumes?project=lab": "name node_id created_ms",
    "services?project=lab": "name version wanted",
    "jobs?project=lab": "name version owner",
}


def address(server: str, offset: int = 0) -> str:
    return f"{HOST}:{PORTS[server] + offset}"


class Site:
    """Processes of one build on the data below `root`; `scratch` gets their logs."""

    def __init__(self, build: Build, root: Path, scratch: Path, now_s: int) -> None:
        clock = wall_clock.WallClock(wall_clock.build(scratch), scratch / "clock")
        clock.move(now_s - int(time.time()))
        settings = ["env", "-C", str(root), f"XDG_CONFIG_HOME={root / 'home'}"]
        settings.append(f"PATH={root / 'bin'}:{os.environ['PATH']}")
        self.build = Build((*settings, *clock.program(build.python)))
        self.root = root
        self.scratch = scratch
        self.processes: dict[str, Process] = {}
        self._client = httpx.Client(timeout=30)

    def start(self, name: str, *args: str, through: Sequence[str] = ()) -> Process:
        """Starts a daemon on the data folder of this name; `through` wraps its command."""
        self.kill(name)
        args = (*args, "--data-dir", str(self.root / name))
        program = [*through, *self.build.zlayerd]
        self.processes[name] = Process(args, self.scratch / f"{name}.log", program)
        return self.processes[name]

    def start_server(self, name: str, *args: str) -> None:
        """Starts a server with its configuration file, or with flags if it has none."""
        if (self.root / f"{name}.yaml").exists():
            args += ("-c", f"{name}.yaml")
        else:
            args += ("--name", name, "--http", address(name))
            args += ("--workers", address(name, 1), "--raft", address(name, 2))
        if (self.root / f"{name}.passphrase").exists():
            args += ("--set", f"ca.passphrase_file={self.root / name}.passphrase")
        self.start(name, "server", *args)

    def start_worker(
        self, name: str, *args: str, server: str = address("first", 1), through: Sequence[str] = ()
    ) -> dict:
        """Starts a worker, and returns its node once it is connected."""
        if self.offers("services"):
            args += ("--set", f"services.ports={free_ports_for_replicas()}")
        (self.scratch / f"{name}.log").unlink(missing_ok=True)
        worker = self.start(
            name, "worker", "--server", server, "--name", name, *args, through=through
        )

        def connected() -> dict | None:
            assert worker.popen.poll() is None, worker.text()
            nodes = self.get("first", "cluster/nodes")["items"]
            found = next((n for n in nodes if n["name"] == name), None)
            return found if '"connected"' in worker.text() else None

        return eventually(connected, within=LONG_PATIENCE, what=worker.text)

    def wait(self, name: str) -> None:
        """Waits until a server has all that was committed."""
        server = self.processes[name]

        def has_all() -> bool:
            assert server.popen.poll() is None, server.text()
            with contextlib.suppress(httpx.TransportError, FileNotFoundError):
                return self.request(name, "GET", "status?consistency=linearizable").is_success
            return False

        eventually(has_all, within=LONG_PATIENCE, what=server.text)

    def wait_placeable(self, *names: str) -> None:
        eventually(
            lambda: placeable(self.get("first", "cluster/nodes")["items"]) >= {*names},
            within=LONG_PATIENCE,
            what=f"{names} take replicas",
        )

    def run(self, *args: str, stdin: str = "", env: dict[str, str] | None = None) -> str:
        """Runs the build's interpreter; returns its output."""
        command, env = [*self.build.python, *args], os.environ | (env or {})
        done = subprocess.run(
            command, input=stdin, capture_output=True, text=True, env=env, check=False
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def zlayerd(self, *args: str, stdin: str = "", env: dict[str, str] | None = None) -> str:
        return self.run("-m", "zlayer_native.cli", *args, stdin=stdin, env=env)

    def as_admin(self, *args: str) -> str:
        """Runs a command against the server `first`; returns its output."""
        admin = {"ZLAYER_ADDR": address("first"), "ZLAYER_TOKEN_FILE": "first/admin.token"}
        return self.zlayerd(*args, env=admin)

    def request(
        self, server: str, method: str, path: str, body: Any = None, secret: str = ""
    ) -> httpx.Response:
        secret = secret or (self.root / server / "admin.token").read_text().strip()
        url, headers = (
            f"http://{address(server)}/api/v1/{path}",
            {"Authorization": f"Bearer {secret}"},
        )
        return self._client.request(method, url, json=body, headers=headers)

    def send(self, server: str, method: str, path: str, body: Any) -> Any:
        answer = self.request(server, method, path, body)
        assert answer.is_success, answer.text
        return answer.json()

    def get(self, server: str, path: str) -> Any:
        return self.send(server, "GET", path, None)

    def offers(self, path: str) -> bool:
        return self.request("first", "GET", path).status_code != 404

    def state(self, server: str) -> dict[str, Any]:
        """Returns what a server has stored, by names such as `cluster/nodes 1000 labels`."""
        self.wait(server)
        found = {}
        for path, names in _LISTS.items():
            answer, fields = self.request(server, "GET", path), names.split()
            for item in answer.json()["items"] if answer.is_success else ():
                found |= {f"{path} {item[fields[0]]} {f}": item[f] for f in fields if f in item}
                kind, *query = path.partition("?")
                if kind in ("services", "jobs"):
                    service = self.get(server, f"{kind}/{item['name']}{''.join(query)}")
                    found |= flat(f"{path} {item['name']} ", service["spec"])
        return found

    def kill(self, *names: str) -> None:
        for name in names:
            if name in self.processes:
                self.processes.pop(name).close()

    def close(self) -> None:
        self._client.close()
        self.kill(*self.processes)
        end_guards(self.root)


def flat(name: str, value: Any) -> dict[str, Any]:
    """Returns the leaves of a JSON document by their paths."""
    if not isinstance(value, dict | list):
        return {name: value}
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return {path: leaf for key, item in items for path, leaf in flat(f"{name}.{key}", item).items()}


def differences(written: dict[str, Any], found: dict[str, Any]) -> list[str]:
    """Returns what was written and is not found; what has been added since does not count."""
    assert written
    return [
        f"{name}: {json.dumps(value)} is now {json.dumps(found[name]) if name in found else 'gone'}"
        for name, value in written.items()
        if name not in found or found[name] != value
    ]


@contextlib.contextmanager
def site(build: Build, root: Path, scratch: Path, now_s: int) -> Iterator[Site]:
    """Yields a site whose processes all end with the block."""
    lock = Path(tempfile.gettempdir(), f"zlayer-test-{HOST}-{os.geteuid()}")
    with lock.open("w") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        with contextlib.closing(Site(build, root, scratch, now_s)) as running:
            yield running

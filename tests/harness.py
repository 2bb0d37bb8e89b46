"""Real `zlayerd` processes for cluster tests: free ports, temporary folders, ended by id."""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, TypeVar

import httpx
import psutil

from tests.ports import free_port
from zlayer_native.process.child_process import LoggedProcess

T = TypeVar("T")

ZLAYERD = [sys.executable, "-m", "zlayer_native.cli"]

#: `verify` for plain HTTP: otherwise each new httpx client spends 50 ms loading the public CAs.
NO_CAS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def eventually(check: Callable[[], T], *, within: float, what: str | Callable[[], str]) -> T:
    """Polls `check` until it is true; fails with `what` after `within` seconds.

    Where `what` is a function, it says then how things are. The pause between two polls grows
    from 20 to 100 ms, and so leaves the processor to what is awaited.
    """
    began = time.monotonic()
    while not (value := check()):
        waited = time.monotonic() - began
        if waited > within:
            said = what if isinstance(what, str) else what()
            raise AssertionError(f"not within {within} s: {said} (last: {value!r})")
        time.sleep(min(max(waited / 25, 0.02), 0.1))
    return value


class Process(LoggedProcess):
    """One `zlayerd` process with its output in a file, and the environment of the test."""

    def __init__(self, args: Sequence[str], log: Path, program: Sequence[str] = ZLAYERD) -> None:
        super().__init__([*program, *args], log, {**os.environ, "NO_COLOR": "1"})

    def terminate(self, within: float = 60.0) -> int:
        """SIGTERM; returns the exit code."""
        self.popen.terminate()
        return self.popen.wait(within)

    def wait(self, within: float) -> int:
        return self.popen.wait(within)

    def close(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self.popen.send_signal(signal.SIGCONT)
        if self.popen.poll() is None:
            self.popen.kill()
            self.popen.wait()


class Cluster:
    """One server and any number of workers below one folder."""

    def __init__(self, root: Path, *, config: dict[str, Any] | None = None) -> None:
        self.root = root
        self.data = root / "server"
        self.http_port = free_port()
        self.worker_port = free_port()
        self._peer = {"id": 1, "raft_addr": f"127.0.0.1:{free_port()}"}
        self.processes: list[Process] = []
        self.server: Process | None = None
        self._config = config or {}
        self._client: httpx.Client | None = None

    # --- server -------------------------------------------------------------------------------

    def start_server(self, program: Sequence[str] = ZLAYERD) -> Process:
        """Starts (or restarts) the server and waits until its API answers."""
        config = self.root / "server.json"
        config.write_text(json.dumps(self._document()))
        self.server = self._spawn(["server", "-c", str(config)], "server.log", program)
        server = self.server

        def healthy() -> bool:
            if server.popen.poll() is not None:
                raise AssertionError(f"the server ended:\n{server.text()}")
            with contextlib.suppress(httpx.HTTPError):
                return httpx.get(f"{self.url}/health", timeout=2, verify=NO_CAS).status_code == 200
            return False

        eventually(healthy, within=60, what="the server answers /health")
        return server

    def _document(self) -> dict[str, Any]:
        cluster = {
            "mode": "worker-tier",
            "role": "server",
            "node_id": 1,
            "peers": [{**self._peer, "api_addr": f"127.0.0.1:{self.http_port}"}],
            "worker_grpc_addr": f"127.0.0.1:{self.worker_port}",
            **self._config,
        }
        return {
            "name": "server-1",
            "data_dir": str(self.data),
            "http": {"bind": f"127.0.0.1:{self.http_port}"},
            "cluster": cluster,
        }

    # --- workers ------------------------------------------------------------------------------

    def token(self, *, uses: int = 1, args: Sequence[str] = ()) -> Path:
        """Makes a token with the CLI; returns the file that holds its line."""
        line = self.cli("token", "create", "-q", "--uses", str(uses), *args).strip()
        path = Path(tempfile.mkstemp(dir=self.root, prefix="token-")[1])
        path.write_text(line + "\n")
        return path

    def start_worker(
        self,
        name: str,
        token: Path | None,
        args: Sequence[str] = (),
        program: Sequence[str] = ZLAYERD,
    ) -> Process:
        """Starts a worker with its own data folder; it keeps its identity over restarts."""
        command = [
            "worker",
            "--server",
            f"127.0.0.1:{self.worker_port}",
            "--data-dir",
            str(self.root / name),
            "--name",
            name,
            *args,
        ]
        if token is not None:
            command += ["--token-file", str(token)]
        return self._spawn(command, f"{name}.log", program)

    def _spawn(self, args: Sequence[str], log: str, program: Sequence[str]) -> Process:
        process = Process(args, self.root / log, program)
        self.processes.append(process)
        return process

    # --- looking ------------------------------------------------------------------------------

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.http_port}"

    @property
    def client(self) -> httpx.Client:
        if self._client is None:
            secret = (self.data / "admin.token").read_text().strip()
            self._client = httpx.Client(
                base_url=self.url,
                headers={"Authorization": f"Bearer {secret}"},
                timeout=30,
                verify=NO_CAS,
            )
        return self._client

    def get(self, path: str, **params: Any) -> Any:
        response = self.client.get(path, params=params)
        response.raise_for_status()
        return response.json()

    def nodes(self) -> dict[str, dict[str, Any]]:
        """Nodes by name."""
        return {n["name"]: n for n in self.get("/api/v1/cluster/nodes", limit=1000)["items"]}

    def states(self) -> dict[str, str]:
        return {name: node["state"] for name, node in self.nodes().items()}

    def status(self) -> dict[str, Any]:
        return self.get("/api/v1/status")

    def events(self, after: int = 0) -> list[dict[str, Any]]:
        return self.get("/api/v1/cluster/events", after=after, limit=1000)["items"]

    def revision(self) -> int:
        return int(self.get("/api/v1/cluster/events", after=0, limit=1)["revision"])

    def metric(self, name: str) -> float:
        """One sample of /metrics without labels."""
        for line in self.client.get("/metrics").text.splitlines():
            if line.startswith(f"{name} "):
                return float(line.split()[1])
        raise AssertionError(f"/metrics has no {name}")

    def wait_states(self, want: dict[str, str], *, within: float) -> None:
        """Waits until each named node is in its state."""

        def reached() -> bool:
            states = self.states()
            return all(states.get(name) == state for name, state in want.items())

        eventually(reached, within=within, what=f"states {want}, now {self.states()}")

    def wait_placeable(self, *names: str, within: float) -> None:
        """Waits until replicas can be placed on each named node."""

        def reached() -> bool:
            return placeable(self.nodes().values()) >= set(names)

        eventually(reached, within=within, what=lambda: f"{names} take replicas: {self.nodes()}")

    def cli(self, *args: str, check: bool = True) -> str:
        """Runs a CLI verb against this server; returns its standard output."""
        done = self.cli_result(*args)
        if check and done.returncode != 0:
            raise AssertionError(f"{args} exited {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def cli_result(self, *args: str) -> subprocess.CompletedProcess[str]:
        env = {
            **os.environ,
            "NO_COLOR": "1",
            "ZLAYER_ADDR": self.url,
            "ZLAYER_TOKEN_FILE": str(self.data / "admin.token"),
        }
        return subprocess.run(
            [*ZLAYERD, *args], capture_output=True, text=True, env=env, timeout=60, check=False
        )

    def forget_client(self) -> None:
        """Closes the API client; the next one reads the admin token again."""
        if self._client is not None:
            self._client.close()
            self._client = None

    def close(self) -> None:
        self.forget_client()
        for process in self.processes:
            process.close()
        end_guards(self.root)


def command_of(process: psutil.Process) -> list[str]:
    """The words that a process was started with; none if it has ended."""
    with contextlib.suppress(psutil.NoSuchProcess):
        return process.cmdline()
    return []


def guards(root: Path) -> list[psutil.Process]:
    """The guards of all workers below a folder; each takes its replicas along when it ends."""
    found = []
    for process in psutil.process_iter(["cmdline"]):
        words = process.info["cmdline"] or []
        if not any(str(root) in word for word in words):
            continue
        if words[:2] == ["zlayer-guard", "run"]:
            found.append(process)
        elif words[:2] == ["zlayer-guard", "watch"]:  # An upgraded guard does not name its folder.
            with contextlib.suppress(psutil.Error):
                found += [each for each in process.children() if each.cmdline()[1:2] == ["resume"]]
    return found


def end_guards(root: Path) -> None:
    for guard in guards(root):
        with contextlib.suppress(psutil.NoSuchProcess):  # It was about to end by itself.
            guard.kill()
    psutil.wait_procs(guards(root), 10)


@contextlib.contextmanager
def cluster(root: Path, **config: Any) -> Iterator[Cluster]:
    """A cluster whose processes all end with the block."""
    running = Cluster(root, config=config)
    try:
        running.start_server()
        yield running
    finally:
        running.close()


def ordered(events: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """The events whose order a test may rely on.

    A node's inventory is recorded apart from its liveness: before or after it becomes Ready, and
    again when the feature level rises.
    """
    return [event for event in events if event["kind"] != "inventory_changed"]


def placeable(nodes: Iterable[dict[str, Any]]) -> set[str]:
    """The names of the nodes that replicas can be placed on: Ready, and with an inventory."""
    return {node["name"] for node in nodes if node["state"] == "Ready" and node["inventory"]}


def event_kinds(events: Sequence[dict[str, Any]], name: str) -> list[str]:
    """What happened to one node, in order."""
    return [event["kind"] for event in ordered(events) if event["node_name"] == name]


def strip_ansi(text: str) -> str:
    return re.sub(r"\x1b\[[0-9;]*m", "", text)

"""Real `zlayerd` processes for cluster tests: free ports, temporary folders, ended by id.

Daemons are started, signalled and waited for by `zlayer_native.bench`, as the pytest plugin's are.
This adds configuration files, other programs than today's `zlayerd`, and views for assertions.
"""

import contextlib
import functools
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

import httpx
import psutil

from tests import forked
from tests.patience import LONG_PATIENCE, PATIENCE, patient
from tests.ports import free_port
from zlayer_native.node.temporary.local_daemons import Daemon, LocalServer, LocalWorker
from zlayer_native.node.temporary.settling import LEVEL_MAX, wait_settled
from zlayer_native.node.temporary.waiting import polls
from zlayer_native.replicas.settings import ServiceSettings
from zlayer_native.system.processes.child_process import LoggedProcess

ZLAYERD = [sys.executable, "-m", "zlayer_native.cli"]

#: `verify` for plain HTTP: otherwise each new httpx client spends 50 ms loading the public CAs.
NO_CAS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def eventually[T](check: Callable[[], T], *, within: float, what: str | Callable[[], str]) -> T:
    """Polls `check` until it is true; fails with `what` after `within` seconds.

    Where `what` is a function, it says then how things are.
    """
    for _ in polls(within):
        if value := check():
            return value
    said = what if isinstance(what, str) else what()
    raise AssertionError(f"not within {within} s: {said} (last: {value!r})")


class Process(LoggedProcess):
    """One `zlayerd` process with its output in a file, and the environment of the test.

    A worker trusts all projects, so that its replicas can use the test's private folders. A test of
    their accounts passes `--set=services.project_accounts=true`.
    """

    def __init__(self, args: Sequence[str], log: Path, program: Sequence[str] = ZLAYERD) -> None:
        env = {**os.environ, "NO_COLOR": "1"}
        # An earlier release lacks the key. It has its own interpreter, or else is being recorded.
        has_key = sys.executable in program and hasattr(ServiceSettings, "project_accounts")
        if has_key and "worker" in args[:1]:
            env["ZLAYER_SERVICES__PROJECT_ACCOUNTS"] = "false"
        super().__init__([*program, *args], log, env)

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


class Server(LocalServer):
    """A server on free ports, and what tests read from it. Its API is on loopback."""

    #: Its latest process.
    process: Process | None
    #: Seconds for each request of `client`.
    request_secs = 60.0
    _client: httpx.Client | None = None

    def __init__(self, name: str, data: Path, log: Path, host: str = "127.0.0.1") -> None:
        hosts = ("127.0.0.1", host, host)
        super().__init__(name, data, log, (f"{each}:{free_port()}" for each in hosts))

    def program(self, program: Sequence[str] = ZLAYERD) -> list[str]:
        """The program as a process of this server's host."""
        return list(program)

    @property
    def client(self) -> httpx.Client:
        """A cached HTTP client, which is kept across restarts until `forget_client`."""
        if self._client is None:
            self._client = self.new_client(self.request_secs)
        return self._client

    def new_client(self, timeout: float) -> httpx.Client:
        """Makes a client with the secret that the server has now; `timeout` is in seconds."""
        return httpx.Client(
            base_url=self.url,
            headers={"Authorization": f"Bearer {self.admin_token.read_text().strip()}"},
            timeout=timeout,
            transport=self.transport(),
            trust_env=False,  # Never use a proxy for loopback.
            verify=False,  # Our own child on loopback; loading the CAs takes 50 ms.
        )

    def forget_client(self) -> None:
        """Closes `client`; the next one reads the address and the secret again."""
        if self._client is not None:
            self._client.close()
            self._client = None

    def transport(self) -> httpx.BaseTransport | None:
        """Overridden for servers in another network namespace."""
        return None

    def get(self, path: str, **params: Any) -> Any:
        return self.client.get(path, params=params).raise_for_status().json()

    def status(self) -> dict[str, Any]:
        return self.get("/api/v1/status")

    def events(self, after: int = 0) -> list[dict[str, Any]]:
        """What has happened after a revision; the cluster keeps it."""
        return self.get("/api/v1/cluster/events", after=after, limit=1000)["items"]

    def revision(self) -> int:
        """The newest event's."""
        return int(self.get("/api/v1/cluster/events", after=0, limit=1)["revision"])

    def metric(self, name: str) -> float:
        """One sample of /metrics without labels."""
        for line in self.client.get("/metrics").text.splitlines():
            if line.startswith(f"{name} "):
                return float(line.split()[1])
        raise AssertionError(f"/metrics has no {name}")

    def cli_result(self, *args: str, may_fork: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs a CLI verb against this server."""
        env = {
            **os.environ,
            "NO_COLOR": "1",
            "ZLAYER_ADDR": self.url,
            "ZLAYER_TOKEN_FILE": str(self.admin_token),
        }
        if may_fork and self.program() == ZLAYERD:
            return forked.zlayerd(args, env, LONG_PATIENCE)
        command = [*self.program(), *args]
        return subprocess.run(
            command, capture_output=True, text=True, env=env, timeout=LONG_PATIENCE, check=False
        )


class Folder:
    """The processes of a test below one folder.

    Its servers get the long timeouts of `patient`. With `real_times` they keep the product's, for a
    test or a benchmark of those; so they do once a server of an earlier release has been started.
    """

    def __init__(self, root: Path, *, real_times: bool = False) -> None:
        self.root = root
        self._real_times = real_times
        self.processes: list[Process] = []
        #: The latest worker of each name.
        self.started_workers: dict[str, LocalWorker] = {}

    def _note_server_program(self, program: Sequence[str]) -> None:
        """An earlier release has an interpreter of its own, and may not know today's keys."""
        self._real_times |= sys.executable not in program

    def _with_times(self, cluster: dict[str, Any]) -> dict[str, Any]:
        return cluster if self._real_times else patient(cluster)

    def launch(self, daemon: Daemon, program: Sequence[str] = ZLAYERD) -> Process:
        """Starts a daemon with this program; does not wait."""
        daemon.start(functools.partial(Process, program=program))
        process = daemon.process
        assert isinstance(process, Process)
        self.processes.append(process)
        return process

    def launch_worker(self, worker: LocalWorker, program: Sequence[str] = ZLAYERD) -> Process:
        """Starts a worker. Nothing waits for it, because many tests expect it to be refused."""
        self.started_workers[worker.name] = worker
        return self.launch(worker, program)

    def token_file(self, line: str) -> Path:
        """Writes a token into a new file."""
        descriptor, path = tempfile.mkstemp(dir=self.root, prefix="token-")
        with os.fdopen(descriptor, "w") as file:
            print(line.strip(), file=file)
        return Path(path)

    def close(self) -> None:
        """Ends the processes, and the guards that they leave."""
        for process in self.processes:
            process.close()
        end_guards(self.root)


class Cluster(Server, Folder):
    """One server and any number of workers below one folder."""

    request_secs = 30.0

    def __init__(
        self, root: Path, *, config: dict[str, Any] | None = None, real_times: bool = False
    ) -> None:
        Server.__init__(self, "server", root / "server", root / "server.log")
        #: As `wait_states` saw them last: a killed worker's node is still Ready for a while.
        self._incarnations: dict[str, int] = {}
        Folder.__init__(self, root, real_times=real_times)
        self.http_port, self.worker_port = (
            int(address.rpartition(":")[2]) for address in (self.http, self.workers)
        )
        self._config = config or {}

    # --- server -------------------------------------------------------------------------------

    @property
    def server(self) -> Process | None:
        return self.process

    def start_server(self, program: Sequence[str] = ZLAYERD, *, level: int = LEVEL_MAX) -> Process:
        """Starts (or restarts) the server, and waits until it leads and has the feature level.

        A server of an earlier release needs a lower `level`; 0 is any.
        """
        self._note_server_program(program)
        config = self.root / "server.json"
        config.write_text(json.dumps(self._document()))
        self.args = ["server", "-c", str(config)]
        process = self.launch(self, program)
        wait_settled([self], [], PATIENCE, level)
        return process

    def _document(self) -> dict[str, Any]:
        cluster = {
            "mode": "worker-tier",
            "role": "server",
            "node_id": 1,
            "peers": [{"id": 1, "raft_addr": self.raft, "api_addr": self.http}],
            "worker_grpc_addr": self.workers,
            **self._config,
        }
        return {
            "name": "server-1",
            "data_dir": str(self.data),
            "http": {"bind": self.http},
            "cluster": self._with_times(cluster),
        }

    # --- workers ------------------------------------------------------------------------------

    def token(self, *, uses: int = 1, args: Sequence[str] = ()) -> Path:
        """Makes a token, with these options of the CLI; returns the file that holds its line."""
        if args:
            return self.token_file(self.cli("token", "create", "-q", "--uses", str(uses), *args))
        with self.new_client(PATIENCE) as client:  # It saves the start of a process.
            made = client.post("/api/v1/cluster/tokens", json={"uses": uses})
        assert made.is_success, made.text
        return self.token_file(made.json()["token"])

    def start_worker(
        self,
        name: str,
        token: Path | None,
        args: Sequence[str] = (),
        program: Sequence[str] = ZLAYERD,
    ) -> Process:
        """Starts a worker with its own data folder; it keeps its identity over restarts."""
        worker = LocalWorker(self.root, name, [self.workers], token, args)
        worker.former = self._incarnations.get(name, 0)
        return self.launch_worker(worker, program)

    # --- looking ------------------------------------------------------------------------------

    def nodes(self) -> dict[str, dict[str, Any]]:
        """Nodes by name."""
        return {n["name"]: n for n in self.get("/api/v1/cluster/nodes", limit=1000)["items"]}

    def states(self) -> dict[str, str]:
        return {name: node["state"] for name, node in self.nodes().items()}

    def wait_states(self, want: dict[str, str], *, within: float) -> None:
        """Waits until each named node is in its state.

        A worker of `start_worker` that is to be Ready must also have its inventory recorded.
        """
        ready = [one for name, one in self.started_workers.items() if want.get(name) == "Ready"]

        def reached() -> bool:
            nodes = self.nodes()
            return all(
                name in nodes and nodes[name]["state"] == state for name, state in want.items()
            ) and all(worker.is_settled(nodes.values()) for worker in ready)

        eventually(reached, within=within, what=lambda: f"states {want}, now {self.nodes()}")
        self._note_incarnations()

    def wait_placeable(self, *names: str, within: float) -> None:
        """Waits until replicas can be placed on each named node."""

        def reached() -> bool:
            return placeable(self.nodes().values()) >= set(names)

        eventually(reached, within=within, what=lambda: f"{names} take replicas: {self.nodes()}")
        self._note_incarnations()

    def _note_incarnations(self) -> None:
        """So that a wait for a worker that is started again does not accept its dead process."""
        self._incarnations |= {name: int(one["incarnation"]) for name, one in self.nodes().items()}

    def cli(self, *args: str, check: bool = True) -> str:
        """Runs a CLI verb against this server; returns its standard output."""
        done = self.cli_result(*args)
        if check and done.returncode != 0:
            raise AssertionError(f"{args} exited {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def close(self) -> None:
        self.forget_client()
        super().close()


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
def cluster(root: Path, *, real_times: bool = False, **config: Any) -> Iterator[Cluster]:
    """A cluster whose processes all end with the block."""
    running = Cluster(root, config=config, real_times=real_times)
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

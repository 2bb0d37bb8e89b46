"""Temporary servers and workers on this machine, for `dev`, `bench` and the pytest plugin."""

from __future__ import annotations

import contextlib
import ssl
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

import httpx

from zlayer_native.bench.leftovers import OwnedFolder
from zlayer_native.errors import CoreError
from zlayer_native.process.addresses import Addresses
from zlayer_native.process.child_process import ChildProcess
from zlayer_native.process.reserved_ports import ReservedPorts, shared_block

#: Seconds for the server to answer. Chosen: some ten times what it takes on a slow machine.
_START_SECS = 30.0
_POLL_SECS = 0.02
#: Chosen: far beyond what a change of 100,000 replicas takes.
_REQUEST_SECS = 60.0
#: Name of the first server. The others are `server-2` and so on.
_FIRST = "server"


class LocalCluster:
    """Context manager that ends the processes and removes their folder.

    Each daemon has the data directory `folder/NAME` and the log `folder/NAME.log`.

    Args:
        settings: configuration by dotted key, over the defaults of `zlayerd server`.
        servers: how many; all but the first join it.
        start_secs: how long a server may take to start.
    """

    def __init__(
        self,
        settings: Mapping[str, object] | None = None,
        *,
        servers: int = 1,
        start_secs: float = _START_SECS,
    ) -> None:
        self._settings = dict(settings or {})
        self._count = servers
        self._start_secs = start_secs
        self._owned = OwnedFolder()
        self.folder = self._owned.path
        self.servers: dict[str, ChildProcess] = {}
        self.workers: dict[str, ChildProcess] = {}
        #: What each daemon was started with.
        self._args: dict[str, list[str]] = {}
        self._worker_ports: list[str] = []
        self._ports = ReservedPorts()
        self._exit = contextlib.ExitStack()

    def __enter__(self) -> Self:
        try:
            self._start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _start(self) -> None:
        self._start_server(_FIRST)
        self.addresses = self.wait_addresses(_FIRST)
        headers = {"Authorization": f"Bearer {self.token_file.read_text().strip()}"}
        self._client = self._exit.enter_context(
            httpx.Client(
                base_url=self.addresses.api,
                headers=headers,
                timeout=_REQUEST_SECS,
                trust_env=False,  # A proxy has no business with the loopback.
                verify=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT),  # Loading unused CAs takes 50 ms.
            )
        )
        if self._count > 1:
            self._join_others()

    def _start_server(self, name: str, *join: str) -> None:
        http, workers, raft = (f"127.0.0.1:{self._ports.port()}" for _ in range(3))
        args = ["server", "--http", http, "--workers", workers, "--raft", raft, *join]
        args += [f"--set={key}={value}" for key, value in self._settings.items()]
        self._worker_ports.append(workers)
        self._args[name] = args
        self.run(name)

    def _join_others(self) -> None:
        token = self.write_token("servers", self.new_token(self._count - 1, role="server"))
        join = ["--join", str(token), "--server", self.addresses.workers]
        for number in range(2, self._count + 1):
            self._start_server(f"server-{number}", *join)
        deadline = time.monotonic() + self._start_secs
        while self._voters() < self._count:
            for server in self.joined:
                if not server.is_running:
                    raise CoreError(f"a server did not join:\n{server.log_tail()}")
            if time.monotonic() > deadline:
                raise CoreError(
                    f"not all {self._count} servers became voters within {self._start_secs:g} s"
                )
            time.sleep(_POLL_SECS)
        for name in self.servers:
            self.wait_addresses(name)

    def _voters(self) -> int:
        return sum(peer["voter"] for peer in self.get("/api/v1/raft/peers")["items"])

    def run(self, name: str) -> None:
        """Start the process of a server or worker; after its end, again with its data and ports."""
        args = [*self._args[name], "--data-dir", str(self.folder / name)]
        child = ChildProcess(args, self.folder / f"{name}.log")
        (self.servers if args[0] == "server" else self.workers)[name] = child
        self._owned.adopt(child.pid)

    def wait_addresses(self, name: str) -> Addresses:
        """Wait until a server listens.

        Raises:
            CoreError: it has ended, or takes too long.
        """
        server, deadline = self.servers[name], time.monotonic() + self._start_secs
        while (found := Addresses.read(self.folder / name)) is None or found.pid != server.pid:
            if not server.is_running:
                raise CoreError(f"the server did not start:\n{server.log_tail()}")
            if time.monotonic() > deadline:
                raise CoreError(f"the server did not answer within {self._start_secs:g} s")
            time.sleep(_POLL_SECS)
        return found

    @property
    def server(self) -> ChildProcess:
        """The first server, which gets the requests of this class."""
        return self.servers[_FIRST]

    @property
    def joined(self) -> list[ChildProcess]:
        """The servers that have joined the first one."""
        return list(self.servers.values())[1:]

    @property
    def data_dir(self) -> Path:
        """Data directory of the first server."""
        return self.folder / _FIRST

    @property
    def token_file(self) -> Path:
        """File with the local operator's API secret."""
        return self.data_dir / "admin.token"

    def get(self, path: str, **query: Any) -> Any:
        """Get a document of the API."""
        return self._request("GET", path, params=query).json()

    def metrics(self) -> dict[str, float]:
        """Get the samples of /metrics that have no labels."""
        lines = (line.split() for line in self._request("GET", "/metrics").text.splitlines())
        return {words[0]: float(words[1]) for words in lines if len(words) == 2}

    def worker_ports(self) -> list[str]:
        """Return the `host:port` for workers of each server."""
        return list(self._worker_ports)

    def new_token(self, uses: int, *, role: str = "worker", grants: Sequence[str] = ()) -> str:
        """Create a bootstrap token; return its line."""
        document = {"uses": uses, "ttl_secs": 3600, "role": role, "grants": list(grants)}
        return str(self._request("POST", "/api/v1/cluster/tokens", json=document).json()["token"])

    def load_options(self, workers: int) -> dict[str, Any]:
        """Return the load generator's options that enrol `workers` here, with a new token."""
        return {
            "kind": "enroll_and_run",
            "server": self.addresses.workers,
            "cluster_id": self.addresses.cluster_id,
            "ca_pem": (self.data_dir / "cluster" / "ca.pem").read_text(),
            "token": self.new_token(workers),
            "workers": workers,
            "server_pid": self.server.pid,
            "timeout_seconds": max(120.0, workers / 20),
        }

    def change(self, method: str, path: str, document: object, **query: Any) -> Any:
        """Send a change, and return what the server says of it.

        Raises:
            CoreError: the server refused it.
        """
        try:
            return self._request(method, path, json=document, params=query).json()
        except httpx.HTTPStatusError as error:
            raise CoreError(f"{method} {path}: {error.response.text}") from error

    def put(self, path: str, document: object) -> bool:
        """Put a document; return whether the server took it."""
        try:
            self._request("PUT", path, json=document)
        except httpx.HTTPStatusError:
            return False
        return True

    def _request(self, method: str, path: str, **options: Any) -> httpx.Response:
        """Ask the API.

        Raises:
            CoreError: the server does not answer; it says why, if it has ended.
        """
        try:
            return self._client.request(method, path, **options).raise_for_status()
        except httpx.TransportError as error:
            if self.server.is_running:
                raise CoreError(f"the server does not answer: {error}") from error
            raise CoreError(f"the server exited:\n{self.server.log_tail()}") from error

    def start_workers(self, names: list[str]) -> None:
        """Start a worker for each name; they enrol by themselves."""
        token = self.write_token("workers", self.new_token(len(names)))
        for name in names:
            self.start_worker(name, token)

    def start_worker(self, name: str, token: Path, settings: Mapping[str, object] = {}) -> None:
        """Start a worker with the token in a file, and with configuration by dotted key."""
        args = ["worker", "--name", name, "--token-file", str(token)]
        args += [f"--server={address}" for address in self._worker_ports]
        # They share a machine, and all of them end together.
        ports = self._ports.block() or shared_block()
        chosen = {"services.ports": ports, "services.stop_timeout": 0, **settings}
        self._args[name] = args + [f"--set={key}={value}" for key, value in chosen.items()]
        self.run(name)

    def write_token(self, name: str, line: str) -> Path:
        """Write a token into a private file of the folder."""
        token = self.folder / f"{name}.token"
        token.touch(mode=0o600)
        token.write_text(line + "\n")
        return token

    def close(self) -> None:
        """Stop the workers, then the servers, and remove the folder."""
        self._exit.close()
        servers = list(self.servers.values())
        for group in (self.workers.values(), servers[1:], servers[:1]):
            for child in group:
                child.ask_to_stop()
            for child in group:
                child.stop()
        self._owned.remove()
        self._ports.release()

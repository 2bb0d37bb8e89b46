"""Temporary servers and workers on this machine, for `dev`, `bench` and the pytest plugin."""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from zlayer_native.errors import CoreError
from zlayer_native.node.serving.addresses import Addresses
from zlayer_native.node.temporary import kept_folder
from zlayer_native.node.temporary.leftovers import OwnedFolder
from zlayer_native.node.temporary.local_daemons import (
    Daemon,
    LocalServer,
    LocalWorker,
    RequestFailed,
)
from zlayer_native.node.temporary.reserved_ports import ReservedPorts, shared_block
from zlayer_native.node.temporary.settling import wait_settled
from zlayer_native.system.files import presence

#: Seconds for each step of the start: some ten times what it takes on a slow machine.
_START_SECS = 30.0
#: Name of the first server. The others are `server-2` and so on.
_FIRST = "server"


class _Server(LocalServer):
    """A server whose API address may be configured, and is therefore read from its address file."""

    addresses: Addresses

    @property
    def url(self) -> str:
        return self.addresses.api

    def answers(self) -> bool:
        self.check_up()
        if (addresses := Addresses.read(self.data)) is None or addresses.pid != self.pid:
            return False
        self.addresses = addresses
        return True


class LocalCluster:
    """Context manager that starts servers, waits until they have settled, and cleans up.

    Each daemon has the data directory `folder/NAME` and the log `folder/NAME.log`.

    Args:
        settings: configuration by dotted key, over the defaults of `zlayerd server`.
        servers: number of servers; the others join the first.
        start_secs: how long a server may take to start, and the cluster to settle.
        kept: a folder that keeps the cluster between runs, in place of a temporary one.
    """

    def __init__(
        self,
        settings: Mapping[str, object] | None = None,
        *,
        servers: int = 1,
        start_secs: float = _START_SECS,
        kept: Path | None = None,
    ) -> None:
        self._settings = dict(settings or {})
        self._count = servers
        self._start_secs = start_secs
        self._owned = OwnedFolder(kept)
        self.folder = self._owned.path
        self.servers: dict[str, _Server] = {}
        self.workers: dict[str, LocalWorker] = {}
        self._ports = ReservedPorts(kept_folder.read_ports(self.folder))
        #: Whether the folder has no cluster of an earlier run.
        self.is_new = not presence.exists(self.folder / _FIRST)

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
        # Wait until the first server has registered itself, or a joining server could get the same
        # id.
        wait_settled([self.server], [], self._start_secs)
        if self._count > 1:
            token = self.write_token("servers", self.new_token(self._count - 1, role="server"))
            join = ["--join", str(token), "--server", self.addresses.workers]
            for number in range(2, self._count + 1):
                self._start_server(f"server-{number}", *join)
            wait_settled(list(self.servers.values()), [], self._start_secs)

    def _start_server(self, name: str, *join: str) -> None:
        ports = (self._ports.port(f"{name}.{use}") for use in ("http", "workers", "raft"))
        addresses = (f"127.0.0.1:{port}" for port in ports)
        server = _Server(name, self.folder / name, self.folder / f"{name}.log", addresses)
        server.args = server.flags(*join, *_as_flags(self._settings))
        self.run(server)
        self.servers[name] = server

    def run(self, daemon: Daemon) -> None:
        """Start a server's or worker's process, or restart it with the same data and ports."""
        if self._owned.is_kept:
            kept_folder.write_ports(self.folder, self._ports.by_purpose)
        daemon.start()
        self._owned.adopt(daemon.pid)

    @property
    def server(self) -> _Server:
        """The first server, which gets the requests of this class."""
        return self.servers[_FIRST]

    @property
    def joined(self) -> list[_Server]:
        """The servers that have joined the first one."""
        return list(self.servers.values())[1:]

    @property
    def addresses(self) -> Addresses:
        """Addresses of the first server."""
        return self.server.addresses

    @property
    def data_dir(self) -> Path:
        """Data directory of the first server."""
        return self.server.data

    @property
    def token_file(self) -> Path:
        """File with the local operator's API secret."""
        return self.server.admin_token

    def get(self, path: str, **query: Any) -> Any:
        """Send a GET request to the API, and return its JSON response."""
        return json.loads(self._request("GET", path, query))

    def metrics(self) -> dict[str, float]:
        """Get the samples of /metrics that have no labels."""
        lines = (line.split() for line in self._request("GET", "/metrics").decode().splitlines())
        return {words[0]: float(words[1]) for words in lines if len(words) == 2}

    def worker_ports(self) -> list[str]:
        """Return the `host:port` for workers of each server."""
        return [server.workers for server in self.servers.values()]

    def new_token(self, uses: int, *, role: str = "worker", grants: Sequence[str] = ()) -> str:
        """Create a bootstrap token, and return the token string."""
        document = {"uses": uses, "ttl_secs": 3600, "role": role, "grants": list(grants)}
        return str(self.change("POST", "/api/v1/cluster/tokens", document)["token"])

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

    def change(
        self, method: str, path: str, document: Mapping[str, Any] | None, **query: Any
    ) -> Any:
        """Send a request that changes something, and return its JSON response.

        Raises:
            CoreError: the server refused it.
        """
        return json.loads(self._request(method, path, query, document))

    def _request(
        self,
        method: str,
        path: str,
        query: Mapping[str, Any] | None = None,
        body: Mapping[str, Any] | None = None,
    ) -> bytes:
        """Send a request to the first server's API.

        Raises:
            CoreError: the server refused it, or does not respond. If it has exited, the message has
                the end of its log.
        """
        try:
            return self.server.call_api(method, path, query, body)
        except RequestFailed as error:
            if self.server.is_up:
                raise
            raise CoreError(f"the server exited:\n{self.server.log_tail()}") from error

    def start_workers(self, names: list[str]) -> None:
        """Start a worker for each name, without waiting for them to enrol."""
        token = self.write_token("workers", self.new_token(len(names)))
        for name in names:
            self.start_worker(name, token)

    def start_worker(self, name: str, token: Path, settings: Mapping[str, object] = {}) -> None:
        """Start a worker with the token in a file, and with configuration by dotted key."""
        # Workers share one machine, so they need distinct ports. They all stop together, so there
        # is nowhere to move replicas. All their work comes from the user who has started them.
        worker_settings = {
            "services.ports": self._ports.block(f"{name}.replicas") or shared_block(),
            "services.network.port": self._ports.udp_port(f"{name}.network"),
            "services.stop_timeout": 0,
            "services.project_accounts": "false",
            **settings,
        }
        worker = LocalWorker(
            self.folder, name, self.worker_ports(), token, _as_flags(worker_settings)
        )
        worker.runs_services = str(worker_settings.get("services.enabled", True)).lower() == "true"
        self.run(worker)
        self.workers[name] = worker

    def write_token(self, name: str, line: str) -> Path:
        """Write a token into a private file of the folder."""
        token = self.folder / f"{name}.token"
        token.touch(mode=0o600)
        token.write_text(line + "\n")
        return token

    def close(self) -> None:
        """Stop the workers, then the servers, and remove the folder unless it is kept."""
        servers = list(self.servers.values())
        for group in (self.workers.values(), servers[1:], servers[:1]):
            children = [daemon.process for daemon in group if daemon.process is not None]
            for child in children:
                child.ask_to_stop()
            for child in children:
                child.stop()
        self._owned.remove()
        self._ports.release()


def _as_flags(settings: Mapping[str, object]) -> list[str]:
    return [f"--set={key}={value}" for key, value in settings.items()]

"""Several real servers that agree, and workers of them: killed, paused and started again by id."""

import contextlib
import copy
import json
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import httpx

from tests.cluster.support.namespaces import Network, address
from tests.clusters import copy_authority, share_authority
from tests.harness import ZLAYERD, Folder, Process, Server, eventually
from tests.patience import PATIENCE
from tests.ports import free_port
from zlayer_native.node.temporary.local_daemons import LocalWorker
from zlayer_native.node.temporary.settling import LEVEL_MAX, wait_leader, wait_settled

#: The attributes of a server that are addresses.
PORTS = ("http", "workers", "raft")


class OneServer(Server):
    """One of the servers, in a folder of its own. On a network it is the host of its number."""

    request_secs = 20.0

    def __init__(self, root: Path, node_id: int, network: Network | None = None) -> None:
        self.node_id = node_id
        self._network = network
        self.root = root / f"server-{node_id}"
        self.root.mkdir()
        host = "127.0.0.1" if network is None else address(node_id)
        super().__init__(self.root.name, self.root / "data", self.root / "log", host)

    @property
    def peer(self) -> dict[str, Any]:
        """As `cluster.peers` lists it."""
        return {"id": self.node_id, "raft_addr": self.raft, "api_addr": self.http}

    def transport(self) -> httpx.HTTPTransport | None:
        return None if self._network is None else self._network.transport(self.node_id)

    def send(self, method: str, path: str, **options: Any) -> bytes:
        network = self._network
        with contextlib.nullcontext() if network is None else network.inside(self.node_id):
            return super().send(method, path, **options)

    def program(self, program: Sequence[str] = ZLAYERD) -> list[str]:
        return (
            list(program) if self._network is None else self._network.program(self.node_id, program)
        )

    def cli(self, *args: str) -> subprocess.CompletedProcess[str]:
        """Runs a CLI verb against this server."""
        return self.cli_result(*args)

    def move(self, ports: Sequence[str] = PORTS) -> None:
        """Takes other numbers for these ports from its next start on."""
        self.close()
        for port in ports:
            host = getattr(self, port).rpartition(":")[0]
            setattr(self, port, f"{host}:{free_port()}")

    def close(self) -> None:
        self.forget_client()


class Servers(Folder):
    """Servers of one cluster below one folder, by id from 1."""

    def __init__(
        self,
        root: Path,
        count: int = 3,
        network: Network | None = None,
        *,
        real_times: bool = False,
        **cluster: Any,
    ) -> None:
        super().__init__(root, real_times=real_times)
        self.all = [OneServer(root, node_id, network) for node_id in range(1, count + 1)]
        self._cluster = cluster

    def __getitem__(self, node_id: int) -> OneServer:
        return next(server for server in self.all if server.node_id == node_id)

    @property
    def up(self) -> list[OneServer]:
        return [server for server in self.all if server.is_up]

    # --- starting -----------------------------------------------------------------------------

    def form(self, program: Sequence[str] = ZLAYERD, *, level: int = LEVEL_MAX) -> OneServer:
        """Gives all one authority, starts them, waits until they have settled; returns the leader.

        Servers of an earlier release need a lower feature `level`; 0 is any.
        """
        self._note_server_program(program)
        self._share_authority(program)
        for server in self.all:
            self.start(server, program)
        wait_settled(self.all, [], PATIENCE, level)
        return self.leader()

    def _share_authority(self, program: Sequence[str]) -> None:
        data_dirs = [server.data for server in self.all]
        if list(program) == ZLAYERD:
            share_authority(data_dirs)  # It saves the start of a process.
            return
        command = [*program, "init", "-c", str(self.config(self.all[0]))]
        made = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE)
        assert made.returncode == 0, made.stderr
        copy_authority(data_dirs[0], data_dirs[1:])

    def config(self, server: OneServer) -> Path:
        """Writes a server's configuration."""
        path = server.root / "config.json"
        document = {
            "name": f"server-{server.node_id}",
            "data_dir": str(server.data),
            "http": {"bind": server.http},
            "cluster": self._with_times(self.cluster_block(server)),
        }
        path.write_text(json.dumps(document))
        return path

    def cluster_block(self, server: OneServer) -> dict[str, Any]:
        """What the configuration says of the cluster."""
        return {
            "mode": "worker-tier",
            "role": "server",
            "node_id": server.node_id,
            "peers": [each.peer for each in self.all],
            "worker_grpc_addr": server.workers,
            **self._cluster,
        }

    def start(self, server: OneServer, program: Sequence[str] = ZLAYERD) -> None:
        """Starts a server, or starts it again on what it has; does not wait."""
        self._note_server_program(program)
        server.args = ["server", "-c", str(self.config(server))]
        self.launch(server, server.program(program))

    def restart(self, server: OneServer) -> None:
        """Starts it again and waits until it answers; there may be no majority yet."""
        self.start(server)
        server.wait_answering(PATIENCE)

    # --- looking ------------------------------------------------------------------------------

    def leader(
        self, *, within: float = PATIENCE, among: Sequence[OneServer] | None = None
    ) -> OneServer:
        """The one that says that it leads, and that all others that are up follow.

        With `among` it is one of these, and only they are asked: others are asleep or cut off.
        """
        return wait_leader(self.all if among is None else among, within)

    def wait_settled(self, level: int = LEVEL_MAX) -> None:
        """Waits until the servers and workers that are neither down nor paused have settled."""
        workers = [worker for worker in self.started_workers.values() if worker.is_active]
        active = [server for server in self.all if server.is_active]
        wait_settled(active, workers, PATIENCE, level)

    def lead(self, server: OneServer) -> None:
        """Hands the leadership to a server, unless it has it."""

        def leads() -> bool:
            leader = self.leader()
            if leader is not server:
                answer = leader.client.post("/api/v1/raft/leader", json={"to": server.node_id})
                # On a busy machine an election may spoil the transfer, or follow it.
                assert answer.status_code in (200, 503), answer.text
            return leader is server

        eventually(leads, within=PATIENCE, what=f"server {server.node_id} leads")

    def only(self, servers: Sequence[OneServer]) -> Servers:
        """The same cluster as a load sees it that asks no others than these."""
        seen = copy.copy(self)
        seen.all = list(servers)
        return seen

    def others(self, server: OneServer) -> list[OneServer]:
        return [other for other in self.all if other is not server]

    def follower(self) -> OneServer:
        leader = self.leader()
        return next(server for server in self.up if server is not leader)

    def settle(self, *, within: float = PATIENCE) -> None:
        """Waits, once nobody writes, until all logs end at the same entry."""

        def ends() -> bool:
            return len({server.status()["log"]["last_index"] for server in self.all}) == 1

        eventually(ends, within=within, what="all servers hold the same log")

    def wait_secret_shared(self, server: OneServer) -> None:
        """Waits until all servers take this one's admin secret: it is recorded after the start."""
        headers = {"Authorization": server.client.headers["authorization"]}

        def is_known() -> bool:
            return all(
                other.client.get("/api/v1/status", headers=headers).is_success
                for other in self.others(server)
            )

        eventually(is_known, within=PATIENCE, what=f"all know the secret of {server.node_id}")

    # --- workers ------------------------------------------------------------------------------

    def token(self, *args: str, uses: int = 1) -> Path:
        """Makes a token at any server; returns the file that holds its line."""
        done = self.up[0].cli("token", "create", "-q", "--uses", str(uses), *args)
        assert done.returncode == 0, done.stderr
        return self.token_file(done.stdout)

    def start_worker(
        self,
        name: str,
        token: Path | None,
        servers: Sequence[OneServer] | None = None,
        program: Sequence[str] = ZLAYERD,
        more: Sequence[str] = (),
    ) -> Process:
        """Starts a worker that knows all servers, or the given ones."""
        addresses = [server.workers for server in servers or self.all]
        return self.launch_worker(LocalWorker(self.root, name, addresses, token, more), program)

    def close(self) -> None:
        for server in self.all:
            server.close()
        super().close()


@contextlib.contextmanager
def servers(
    root: Path, count: int = 3, network: Network | None = None, **options: Any
) -> Iterator[Servers]:
    """A formed cluster of servers whose processes all end with the block; options as `Servers`."""
    running = Servers(root, count, network, **options)
    try:
        running.form()
        yield running
    finally:
        running.close()

"""Each port of each server moves: listed or joined, by file or by flag, alone or all at once."""

import asyncio
import contextlib
import json
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.cluster.membership.growing import Growing
from tests.cluster.support.servers import PORTS, OneServer, Servers
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.enrollment.client import enroll
from zlayer_native.enrollment.retry import RetryPolicy
from zlayer_native.identity.store import IdentityStore

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(900)]


class Moving(Servers):
    """Three servers that get new addresses in one way."""

    def __init__(self, root: Path, *, is_joined: bool, by_file: bool) -> None:
        super().__init__(root, 0 if is_joined else 3)
        self._is_joined, self._by_file = is_joined, by_file

    def form(self) -> OneServer:
        if not self._is_joined:
            return super().form()
        growing = Growing(self.root)
        self.all, self.processes = growing.servers, growing.processes
        first = growing.start()
        growing.join(2)
        growing.wait_voters(first, [1, 2, 3])
        return self.leader()

    def cluster_block(self, server: OneServer) -> dict[str, Any]:
        block = super().cluster_block(server)
        # One that joined knows its id.
        return (
            {key: block[key] for key in ("peers", "worker_grpc_addr")} if self._is_joined else block
        )

    def move(self, moved: Sequence[OneServer], ports: Sequence[str]) -> None:
        """Stops these servers, and starts them with these ports changed."""
        for server in moved:
            assert server.process is not None
            server.process.popen.terminate()
        for server in moved:
            assert server.process is not None
            assert server.process.popen.wait(PATIENCE) == 0, server.process.text()
            server.move(ports)
        for server in moved:
            args = self._args(server, needs_peers=len(moved) > 1 and "raft" in ports)
            server.args = ["server", *args]
            self.launch(server)
        for server in moved:
            server.wait_answering(PATIENCE)

    def _args(self, server: OneServer, *, needs_peers: bool) -> list[str]:
        if self._by_file:
            return ["-c", str(self.config(server))]
        flags = ["--http", server.http, "--workers", server.workers]
        peers = ["--set", f"cluster.peers={json.dumps([each.peer for each in self.all])}"]
        if self._is_joined:
            flags += ["--data-dir", str(server.data), "--raft", server.raft]
            return flags + peers if needs_peers else flags
        # The file has the first addresses still. `--raft` is refused beside its peers.
        return ["-c", str(server.root / "config.json"), *flags, *peers]

    def wait_known(self, cell: str) -> None:
        """Waits until every server lists all three addresses of every server."""
        wanted = [{**each.peer, "worker_addr": each.workers, "voter": True} for each in self.all]
        seen: dict[int, Any] = {}

        def knows(server: OneServer) -> bool:
            with contextlib.suppress(httpx.HTTPError):
                items = server.get("/api/v1/raft/peers")["items"]
                seen[server.node_id] = [{key: item[key] for key in wanted[0]} for item in items]
            return seen.get(server.node_id) == wanted

        eventually(
            lambda: all(map(knows, self.all)),
            within=PATIENCE,
            what=lambda: f"{cell}: {wanted}, not {seen}",
        )

    def enrol_at(self, server: OneServer, line: str) -> None:
        """Enrols a machine: that takes the server's worker port, and a commit."""
        folder = Path(tempfile.mkdtemp(dir=self.root))
        retry = RetryPolicy(total_secs=PATIENCE)
        asyncio.run(enroll([server.workers], line, IdentityStore(folder), retry=retry))


@pytest.mark.parametrize("way", ["file", "flag"])
@pytest.mark.parametrize("kind", ["listed", "joined"])
def test_every_port_of_every_server_can_change_its_address(
    tmp_path: Path, kind: str, way: str
) -> None:
    three = Moving(tmp_path, is_joined=kind == "joined", by_file=way == "file")
    with contextlib.closing(three):
        three.form()
        line = three.token(uses=100).read_text().strip()
        cells = [([server], [port]) for port in PORTS for server in three.all]
        cells += [(three.all, [port]) for port in PORTS]
        cells += [(three.all, list(PORTS))]
        for moved, ports in cells:
            three.move(moved, ports)
            three.wait_known(f"{ports} of {[server.node_id for server in moved]}")
            for server in moved:
                three.enrol_at(server, line)
            three.settle()  # The leader reaches each at its Raft address.

"""A cluster that grows as servers join it."""

from pathlib import Path

from tests.cluster.support.servers import OneServer
from tests.harness import Folder, Process, eventually
from tests.patience import ELECTION_TIMEOUT, PATIENCE
from zlayer_native.node.temporary.local_daemons import LocalWorker
from zlayer_native.node.temporary.settling import wait_settled


class Growing(Folder):
    """Servers that are started by flags alone, as a person does it."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.servers: list[OneServer] = []

    def start(self, *args: str) -> OneServer:
        """One more server; the first makes the cluster."""
        server = OneServer(self.root, len(self.servers) + 1)
        self.servers.append(server)
        self.run(server, *args)
        if len(self.servers) == 1:
            wait_settled([server], [], PATIENCE)
        return server

    def run(self, server: OneServer, *args: str) -> None:
        server.args = server.flags(f"--set=cluster.election_timeout={ELECTION_TIMEOUT}", *args)
        self.launch(server)
        server.wait_answering(PATIENCE)

    def join(self, count: int) -> None:
        """Makes a token and lets so many servers in with it."""
        made = self.servers[0].cli(
            "token", "create", "--role", "server", "--uses", str(count), "-q"
        )
        assert made.returncode == 0, made.stderr
        token = self.root / f"servers-{len(self.servers)}.token"
        token.write_text(made.stdout)
        for _ in range(count):
            self.start("--join", str(token), "--server", self.servers[0].workers)

    def voters(self, at: OneServer) -> list[int]:
        items = at.get("/api/v1/raft/peers")["items"]
        return [item["id"] for item in items if item["voter"]]

    def wait_voters(self, at: OneServer, wanted: list[int]) -> None:
        eventually(lambda: self.voters(at) == wanted, within=PATIENCE, what=f"voters {wanted}")

    def worker(self, name: str, token: Path) -> Process:
        addresses = [server.workers for server in self.servers]
        return self.launch_worker(LocalWorker(self.root, name, addresses, token))

    def close(self) -> None:
        for server in self.servers:
            server.close()
        super().close()


def nodes(server: OneServer) -> dict[str, str]:
    items = server.get("/api/v1/cluster/nodes")["items"]
    return {item["name"]: item["state"] for item in items}

"""Three embedded servers on loopback, each in a process with a copy of one replicated object."""

import contextlib
import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from benches.peers.waiting import wait
from zlayer_native.identity.authority import Authority
from zlayer_native.node.temporary.free_ports import free_ports


class ReplicatedServer:
    """A process of replicated_server.py."""

    def __init__(self, config: Path) -> None:
        command = [sys.executable, Path(__file__).with_name("replicated_server.py"), config]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def ask(self, do: str, **question: Any) -> dict[str, Any]:
        assert self.process.stdout is not None
        print(json.dumps({"do": do, **question}), file=self.process.stdin, flush=True)
        if not (line := self.process.stdout.readline()):
            raise SystemExit("a server has ended; its error is above")
        return json.loads(line)


@contextlib.contextmanager
def replicated_servers(folder: Path) -> Iterator[list[ReplicatedServer]]:
    """Start three servers and yield them, the leader first. Then check that all copies agree."""
    addresses = (f"127.0.0.1:{port}" for port in free_ports(6))
    peers = [
        {"id": node_id, "raft_addr": next(addresses), "api_addr": next(addresses)}
        for node_id in (1, 2, 3)
    ]
    Authority.create(folder / "authority")
    with contextlib.ExitStack() as exits:
        servers = []
        for node_id in (1, 2, 3):
            data_dir = folder / f"server-{node_id}"
            data_dir.mkdir(mode=0o700)
            shutil.copytree(folder / "authority", data_dir / "cluster")
            cluster = {"mode": "raft", "node_id": node_id, "peers": peers}
            config = folder / f"server-{node_id}.json"
            config.write_text(json.dumps({"data_dir": str(data_dir), "cluster": cluster}))
            servers.append(ReplicatedServer(config))
            exits.enter_context(servers[-1].process)
            exits.callback(servers[-1].process.kill)
        leader = wait(
            lambda: next((each for each in servers if each.ask("status")["is_leader"]), None),
            "no server leads",
        )
        yield sorted(servers, key=lambda server: server is not leader)
        first, *others = (server.ask("status")["values"] for server in servers)
        if not first or others != [first, first]:
            raise SystemExit("the copies differ")

"""Servers with DNS ports, and a query that needs no other program."""

import socket
import struct
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.cluster.support.servers import OneServer, Servers
from tests.harness import ZLAYERD
from tests.patience import PATIENCE
from tests.ports import free_port


class DnsServers(Servers):
    """Three servers that each have a DNS port on loopback."""

    def __init__(self, root: Path, **cluster: Any) -> None:
        super().__init__(root, **cluster)
        self.dns = {server.node_id: free_port() for server in self.all}

    def start(self, server: OneServer, program: Sequence[str] = ZLAYERD) -> None:
        dns = f"ZLAYER_DNS__BIND=127.0.0.1:{self.dns[server.node_id]}"
        super().start(server, ["env", dns, *program])

    def records(self, server: OneServer, name: str, within: float = PATIENCE) -> int | None:
        """Counts the A records of `web` or the SRV records of `_http._tcp.web`; None on error."""
        labels = f"{name}.service.zlayer.internal.".encode().split(b".")
        query = struct.pack("!6H", 1, 0, 1, 0, 0, 0)
        query += b"".join(bytes([len(label)]) + label for label in labels)
        with socket.socket(type=socket.SOCK_DGRAM) as asker:
            asker.settimeout(within)
            asker.connect(("127.0.0.1", self.dns[server.node_id]))
            asker.send(query + struct.pack("!2H", 33 if name.startswith("_") else 1, 1))
            _, flags, _, answers = struct.unpack_from("!4H", asker.recv(512))
        return None if flags & 15 else int(answers)

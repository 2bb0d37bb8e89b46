"""An operator who sets guests up, and then uses their cluster from the host, where that is fast."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from typing import Any

import httpx

from tests.harness import NO_CAS, ZLAYERD
from tests.machines.machine import Machine

#: A guest on a busy host can stall for longer than the default lease.
LONG_LEASES = "--set cluster.heartbeat_grace=300"
JOIN_TOKEN = "/etc/zlayer/join.token"


def set_up_server(guest: Machine) -> Operator:
    guest.sh(f"zlayerd setup server --advertise {guest.address} {LONG_LEASES}")
    return Operator(guest)


def set_up_worker(guest: Machine, server: Machine, options: str = "") -> None:
    token = server.sh(f"cat {JOIN_TOKEN}").encode()
    guest.sh(f"zlayerd setup worker --server {server.address}:3670 --token-file - {options}", token)


class Operator:
    """Has the admin token of a guest's server, and reaches its API on its loopback."""

    def __init__(self, server: Machine) -> None:
        self.turn_to(server)

    def turn_to(self, server: Machine) -> None:
        """Asks this server from now on."""
        self.server = server
        self._token = server.sh("cat /var/lib/zlayerd/admin.token").strip()
        self._token_file = server.folder / "admin.token"
        self._token_file.touch(0o600)
        self._token_file.write_text(self._token)

    @contextlib.contextmanager
    def client(self) -> Iterator[httpx.Client]:
        headers = {"Authorization": f"Bearer {self._token}"}
        with self.server.loopback(3669) as port:
            base, secs = f"http://127.0.0.1:{port}/api/v1", self.server.patience
            with httpx.Client(base_url=base, headers=headers, verify=NO_CAS, timeout=secs) as made:
                yield made

    def get(self, path: str, **params: Any) -> Any:
        """Returns a document, and waits for it while the server is down or has no leader."""
        troubles: list[object] = []

        def ask() -> httpx.Response | None:
            try:
                with self.client() as client:
                    answer = client.get(path, params=params)
            except httpx.TransportError as error:
                troubles.append(error)
                return None
            troubles.append(answer.text)
            return None if answer.status_code == 503 else answer

        return self.server.until(ask, lambda: troubles[-1]).raise_for_status().json()

    def put(self, path: str, document: dict[str, Any]) -> None:
        with self.client() as client:
            answer = client.put(path, json=document)
        assert answer.is_success, answer.text

    @contextlib.contextmanager
    def environment(self) -> Iterator[dict[str, str]]:
        """Yields the variables for a `zlayerd` that is started in the block."""
        env = os.environ | {"ZLAYER_TOKEN_FILE": str(self._token_file), "NO_COLOR": "1"}
        with self.server.loopback(3669) as port:
            yield env | {"ZLAYER_ADDR": f"http://127.0.0.1:{port}"}

    def cli(self, *words: str) -> subprocess.CompletedProcess[str]:
        with self.environment() as env:
            return subprocess.run(
                [*ZLAYERD, *words],
                env=env,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=self.server.patience,
            )

    def shown(self, *words: str) -> str:
        """Returns the output of a command that succeeds."""
        done = self.cli(*words)
        assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
        return done.stdout

    def nodes(self) -> dict[str, Any]:
        return {node["name"]: node for node in self.get("/cluster/nodes")["items"]}

    def wait_ready(self, *names: str) -> None:
        """Waits until these workers are connected and can be given work."""

        def are_ready() -> bool:
            nodes = [node for name, node in self.nodes().items() if name in names]
            ready = [one for one in nodes if one["state"] == "Ready" and one["connected"]]
            return len(ready) == len(names) and all(one["inventory"] for one in ready)

        self.server.until(are_ready, self.nodes)
